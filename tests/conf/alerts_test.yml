# `promtool test rules alerts_test.yml`: each alert is raised by what it is for, and by nothing less.

rule_files:
  - ../../conf/operations/alerts.yml

evaluation_interval: 1m

tests:
  - name: one that does not answer, one whose core is stuck, and one that is well
    interval: 1m
    input_series:
      - {series: 'up{job="triplewire", instance="a"}', values: "1 0 0 0 0"}
      - {series: 'up{job="triplewire", instance="b"}', values: "1x4"}
      - {series: 'up{job="other", instance="c"}', values: "0x4"}
      - {series: 'triplewire_healthy{job="triplewire", instance="b"}', values: "1 0 0 0 0"}
    alert_rule_test:
      - {alertname: TriplewireDown, eval_time: 1m}
      - alertname: TriplewireDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: page, job: triplewire, instance: a}
            exp_annotations:
              summary: "a is not responding"
              description: "/metrics has been unreachable for a minute. Check that the process is running and that Prometheus has access."
      - {alertname: TriplewireStuck, eval_time: 1m}
      - alertname: TriplewireStuck
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: page, job: triplewire, instance: b}
            exp_annotations:
              summary: "The core of b is stuck"
              description: "An update or subscribe request has exceeded scheduler.timeout_s and is blocking all others."

  - name: the queue grows, then requests are refused; elsewhere it is half full and no more
    interval: 1m
    input_series:
      - {series: 'triplewire_requests_waiting{instance="a"}', values: "0+200x10"}
      - {series: 'triplewire_requests_waiting_limit{instance="a"}', values: "1000x10"}
      - {series: 'triplewire_requests_waiting{instance="b"}', values: "500x10"}
      - {series: 'triplewire_requests_waiting_limit{instance="b"}', values: "1000x10"}
      - {series: 'triplewire_refused_total{instance="a"}', values: "0x3 10+10x12"}
      - {series: 'triplewire_refused_total{instance="b"}', values: "7x15"}
    alert_rule_test:
      - {alertname: TriplewireQueueGrowing, eval_time: 3m}
      - alertname: TriplewireQueueGrowing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page, instance: a}
            exp_annotations:
              summary: "1000 requests are queued at a"
              description: "Updates arrive faster than they are applied. Once the queue reaches scheduler.queue_size, they are rejected (429)."
      - {alertname: TriplewireRefusing, eval_time: 5m}
      - alertname: TriplewireRefusing
        eval_time: 14m
        exp_alerts:
          - exp_labels: {severity: page, instance: a}
            exp_annotations: {summary: "a is rejecting requests because its queue is full"}

  - name: two in a hundred updates take more than a second, and syncing half of one
    interval: 1m
    input_series:
      - {series: 'triplewire_update_seconds_bucket{job="j", instance="a", le="1"}', values: "0+98x30"}
      - {series: 'triplewire_update_seconds_bucket{job="j", instance="a", le="2.5"}', values: "0+100x30"}
      - {series: 'triplewire_update_seconds_bucket{job="j", instance="a", le="+Inf"}', values: "0+100x30"}
      - {series: 'triplewire_update_seconds_bucket{job="j", instance="b", le="1"}', values: "0+995x30"}
      - {series: 'triplewire_update_seconds_bucket{job="j", instance="b", le="2.5"}', values: "0+1000x30"}
      - {series: 'triplewire_update_seconds_bucket{job="j", instance="b", le="+Inf"}', values: "0+1000x30"}
      - {series: 'triplewire_journal_sync_seconds_bucket{job="j", instance="a", le="0.5"}', values: "0+90x30"}
      - {series: 'triplewire_journal_sync_seconds_bucket{job="j", instance="a", le="1"}', values: "0+100x30"}
      - {series: 'triplewire_journal_sync_seconds_bucket{job="j", instance="a", le="+Inf"}', values: "0+100x30"}
    alert_rule_test:
      - {alertname: TriplewireUpdatesSlow, eval_time: 9m}
      - alertname: TriplewireUpdatesSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, job: j, instance: a}
            exp_annotations:
              summary: "The 99th percentile of update latency is 1.75s at a"
              description: "Measured from admission to response. triplewire_core_wait_seconds shows the time spent in the queue."
      - alertname: TriplewireSyncSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, job: j, instance: a}
            exp_annotations: {summary: "The disk of a takes 950ms to sync"}

  - name: a disk that is nearly full, one that will be, and one that has room; and an upkeep that fails
    interval: 1m
    input_series:
      - {series: 'triplewire_problem{instance="a", part="snapshots"}', values: "0x15 1x200"}
      - {series: 'triplewire_journal_free_bytes{instance="a"}', values: "536870912x200"}
      - {series: 'triplewire_journal_bytes{instance="a"}', values: "0x200"}
      # From 8 GiB on, 10 MiB less each minute: 14 GiB a day
      - {series: 'triplewire_journal_free_bytes{instance="b"}', values: "8589934592-10485760x200"}
      - {series: 'triplewire_journal_bytes{instance="b"}', values: "0+10485760x200"}
      # As much less, but of a terabyte
      - {series: 'triplewire_journal_free_bytes{instance="c"}', values: "1099511627776-10485760x200"}
      - {series: 'triplewire_journal_bytes{instance="c"}', values: "0+10485760x200"}
    alert_rule_test:
      - {alertname: TriplewireUpkeepFailing, eval_time: 10m}
      - alertname: TriplewireUpkeepFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a, part: snapshots}
            exp_annotations: {summary: "snapshots are failing at a"}
      - alertname: TriplewireDiskFull
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: page, instance: a}
            exp_annotations: {summary: "512MiB are left on the journal's disk of a"}
      - {alertname: TriplewireDiskFilling, eval_time: 10m}
      - alertname: TriplewireDiskFilling
        eval_time: 3h
        exp_alerts:
          - exp_labels: {severity: ticket, instance: b}
            exp_annotations:
              summary: "The journal's disk of b will be full within a day at the current rate"

  - name: a journal that can't be synced to disk
    interval: 1m
    input_series:
      - {series: 'triplewire_problem{instance="a", part="syncing"}', values: "0x3 1x10 0x10"}
      - {series: 'triplewire_problem{instance="a", part="updates"}', values: "0x23"}
    alert_rule_test:
      - alertname: TriplewireJournalFailing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page, instance: a, part: syncing}
            exp_annotations:
              summary: "a can't write its journal (syncing)"
              description: "The disk is full, or the disk or Kafka is failing. Updates are rejected until it recovers; /health shows the cause."
      - {alertname: TriplewireJournalFailing, eval_time: 20m}

  - name: no descriptors for a while, and a clock that was set
    interval: 1m
    input_series:
      - {series: 'triplewire_problem{instance="a", part="files"}', values: "0 1x10 0x20"}
      - {series: 'triplewire_problem{instance="a", part="clock"}', values: "0 1 0x30"}
    alert_rule_test:
      - {alertname: TriplewirePartFailing, eval_time: 1m}
      - alertname: TriplewirePartFailing
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: page, instance: a, part: files}
            exp_annotations:
              summary: "A component of a is failing: files"
              description: "The component recovers automatically once the cause is fixed; /health and the log show the cause."
      - {alertname: TriplewirePartFailing, eval_time: 20m}
      - alertname: TriplewireClockSet
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations:
              summary: "The clock of a was changed"
              description: "Journal records may have wrong timestamps, so a point-in-time restore may produce the wrong dataset."
      - {alertname: TriplewireClockSet, eval_time: 20m}

  - name: deletions are held for half an hour
    interval: 1m
    input_series:
      - {series: 'triplewire_problem{instance="a", part="deletions"}', values: "0 1x30 0x10"}
    alert_rule_test:
      - {alertname: TriplewireDeletionsHeld, eval_time: 5m}
      - alertname: TriplewireDeletionsHeld
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a, part: deletions}
            exp_annotations:
              summary: "a holds deletions, because its clock is ahead of its running time"
              description: "If the clock is wrong, correct it before the time that /health names, or data is deleted early."
      - {alertname: TriplewireDeletionsHeld, eval_time: 35m}

  - name: a certificate that is about to expire for more than a day
    interval: 4m
    input_series:
      - {series: 'triplewire_problem{instance="a", part="certificate"}', values: "1x400 0x10"}
    alert_rule_test:
      - {alertname: TriplewireCertificateExpiring, eval_time: 12h}
      - alertname: TriplewireCertificateExpiring
        eval_time: 25h
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a, part: certificate}
            exp_annotations:
              summary: "The certificate of a expires within 30 days, or is not valid"

  - name: a certificate expires, and the first reload fails
    interval: 1m
    input_series:
      - {series: 'triplewire_certificate_remaining_seconds{instance="a"}', values: "90-60x10 7776000x10"}
      - {series: 'triplewire_problem{instance="a", part="reload"}', values: "0x5 1x4 0x10"}
    alert_rule_test:
      - {alertname: TriplewireCertificateExpired, eval_time: 1m}
      - alertname: TriplewireCertificateExpired
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: page, instance: a}
            exp_annotations:
              summary: "The certificate of a has expired, so clients cannot connect over TLS"
      - alertname: TriplewireReloadFailed
        eval_time: 9m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a, part: reload}
            exp_annotations:
              summary: "a could not reload its certificate or permissions, and uses the previous ones"
      - {alertname: TriplewireCertificateExpired, eval_time: 15m}
      - {alertname: TriplewireReloadFailed, eval_time: 15m}

  - name: a change of settings reaches the writer in time, and a second one does not
    interval: 1m
    input_series:
      - {series: 'triplewire_problem{instance="a", part="settings"}', values: "1x10 0x4 1x20"}
    alert_rule_test:
      - {alertname: TriplewireSettingsDiffer, eval_time: 10m}
      - alertname: TriplewireSettingsDiffer
        eval_time: 33m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a, part: settings}
            exp_annotations:
              summary: "a would run with other settings after a restart or a takeover"

  - name: a kept stream on a disk that is full
    interval: 1m
    input_series:
      - {series: 'triplewire_problem{instance="a", part="streams"}', values: "0 0 1x10 0x5"}
    alert_rule_test:
      - {alertname: TriplewireStreamNotKept, eval_time: 2m}
      - alertname: TriplewireStreamNotKept
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: page, instance: a, part: streams}
            exp_annotations:
              summary: "A stream of a can't be persisted, or has lost events or its upstream source"
              description: "If the disk is full or failing, published items are rejected until it recovers; /health shows the cause."
      - {alertname: TriplewireStreamNotKept, eval_time: 15m}

  - name: a follower without its leader, one that is behind, and a leader that sees it
    interval: 1m
    input_series:
      - {series: 'triplewire_following_connected{instance="a"}', values: "1 1 0 0 0 0 0 0 0 0"}
      - {series: 'triplewire_following_connected{instance="b"}', values: "1x10"}
      - {series: 'triplewire_following_lag_seconds{instance="b"}', values: "0+20x10"}
      - {series: 'triplewire_journal_followers_behind_records{instance="c"}', values: "20000x10"}
      - {series: 'triplewire_journal_followers_behind_records{instance="d"}', values: "10x10"}
    alert_rule_test:
      - {alertname: TriplewireFollowerAlone, eval_time: 3m}
      - alertname: TriplewireFollowerAlone
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page, instance: a}
            exp_annotations: {summary: "a has lost its leader"}
      - {alertname: TriplewireFollowerBehind, eval_time: 6m}
      - alertname: TriplewireFollowerBehind
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: b}
            exp_annotations: {summary: "b is 2m 40s behind its leader"}
      - alertname: TriplewireFollowersBehind
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: c}
            exp_annotations: {summary: "A follower of c has 20000 records left to receive"}

  - name: slow subscribers, refused tokens, faults, and files
    interval: 1m
    input_series:
      - {series: 'triplewire_slow_subscribers_total{instance="a", outcome="closed"}', values: "0+1x30"}
      - {series: 'triplewire_slow_subscribers_total{instance="b", outcome="composed"}', values: "0+9x30"}
      - {series: 'triplewire_errors_total{job="j", instance="a", gate="http", status="401"}', values: "0+60x30"}
      - {series: 'triplewire_errors_total{job="j", instance="a", gate="websocket", status="401"}', values: "0+60x30"}
      - {series: 'triplewire_errors_total{job="j", instance="b", gate="http", status="401"}', values: "0+30x30"}
      - {series: 'triplewire_errors_total{job="j", instance="b", gate="http", status="403"}', values: "0+900x30"}
      - {series: 'triplewire_errors_total{job="j", instance="b", gate="http", status="500"}', values: "0x14 1x16"}
      - {series: 'process_open_fds{job="j", instance="a"}', values: "850x30"}
      - {series: 'process_max_fds{job="j", instance="a"}', values: "1000x30"}
      - {series: 'triplewire_healthy{job="j", instance="a"}', values: "1x30"}
      - {series: 'process_open_fds{job="node", instance="z"}', values: "1000x30"}
      - {series: 'process_max_fds{job="node", instance="z"}', values: "1000x30"}
    alert_rule_test:
      - alertname: TriplewireSlowSubscribers
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a, outcome: closed}
            exp_annotations: {summary: "Subscribers of a are being disconnected for reading too slowly"}
      - {alertname: TriplewireTokensRefused, eval_time: 9m}
      - alertname: TriplewireTokensRefused
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, job: j, instance: a}
            exp_annotations: {summary: "2 requests per second reach a without a valid token"}
      - {alertname: TriplewireFaults, eval_time: 12m}
      - alertname: TriplewireFaults
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: ticket, job: j, instance: b}
            exp_annotations: {summary: "b had internal errors; see its log"}
      - alertname: TriplewireFilesRunningOut
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: ticket, job: j, instance: a}
            exp_annotations: {summary: "a has 850 files open, close to its limit"}

  - name: a wrong change of results is noticed once
    interval: 1m
    input_series:
      - {series: 'triplewire_subscription_mistakes_total{instance="a"}', values: "0x4 1x30"}
    alert_rule_test:
      - {alertname: TriplewireSubscriptionMistakes, eval_time: 3m}
      - alertname: TriplewireSubscriptionMistakes
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations: {summary: "a has computed a wrong change of results, and corrected it; see its log"}
      - {alertname: TriplewireSubscriptionMistakes, eval_time: 20m}

  - name: an input stays behind; elsewhere one works off a burst
    interval: 15s
    input_series:
      - {series: 'triplewire_input_lag_seconds{instance="a"}', values: "0x4 94x20"}
      - {series: 'triplewire_input_lag_seconds{instance="b"}', values: "0x8 15 30 45 0x12"}
    alert_rule_test:
      - {alertname: TriplewireInputBehind, eval_time: 2m}
      - alertname: TriplewireInputBehind
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations:
              summary: "An input of a is 1m 34s behind"
              description: "Messages arrive faster than they are applied, so results and alarms are late. /health names the input."

  - name: an input keeps refused messages until they are retried
    interval: 1m
    input_series:
      - {series: 'triplewire_input_messages_set_aside{instance="a"}', values: "0x4 7x15 0x10"}
    alert_rule_test:
      - {alertname: TriplewireInputRefusing, eval_time: 10m}
      - alertname: TriplewireInputRefusing
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations:
              summary: "Inputs of a have set messages aside: 7"
              description: "The messages could not become updates. /health names the input, and `triplewire connectors list` shows the reasons."
      - {alertname: TriplewireInputRefusing, eval_time: 25m}

  - name: an input drops messages once
    interval: 1m
    input_series:
      - {series: 'triplewire_input_messages_lost_total{instance="a"}', values: "0x4 7x25"}
    alert_rule_test:
      - {alertname: TriplewireInputLosing, eval_time: 4m}
      - alertname: TriplewireInputLosing
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations:
              summary: "An input of a has lost messages"
              description: "MQTT messages with QoS 0 were dropped, or Kafka deleted unread records. /health names the input and the cause."
      - {alertname: TriplewireInputLosing, eval_time: 20m}

  - name: a stream loses a second event while its first loss is still a problem
    interval: 1m
    input_series:
      - {series: 'triplewire_losses_total{instance="a", part="streams"}', values: "1x14 2x20"}
      - {series: 'triplewire_losses_total{instance="a", part="history"}', values: "0x35"}
    alert_rule_test:
      - {alertname: TriplewireDataLost, eval_time: 14m}
      - alertname: TriplewireDataLost
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a, part: streams}
            exp_annotations:
              summary: "A component of a has lost data: streams"
              description: "The log says what was lost and why, and /health names the last loss for an hour."
      - {alertname: TriplewireDataLost, eval_time: 30m}

  - name: a receiver rejects one message
    interval: 1m
    input_series:
      - {series: 'triplewire_output_messages_set_aside_total{instance="a"}', values: "0x4 1x25"}
    alert_rule_test:
      - {alertname: TriplewireOutputRejected, eval_time: 4m}
      - alertname: TriplewireOutputRejected
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations:
              summary: "An output of a has set a message aside"
              description: "Its receiver has rejected the message, and does not get it. /health names the output and the reason, under last_set_aside."
      - {alertname: TriplewireOutputRejected, eval_time: 20m}

  - name: a history fails once
    interval: 1m
    input_series:
      - {series: 'triplewire_history_failures_total{instance="a"}', values: "0x4 1x30"}
    alert_rule_test:
      - {alertname: TriplewireHistoryFailed, eval_time: 3m}
      - alertname: TriplewireHistoryFailed
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations:
              summary: "A history of a has failed to record points"
              description: "Points that could not be stored are retried, and changed rows that could not be computed are found by evaluating the whole query. The log says which."
      - {alertname: TriplewireHistoryFailed, eval_time: 20m}

  - name: violations rise and stay; elsewhere they are corrected at once
    interval: 1m
    input_series:
      - {series: 'triplewire_validation_violations{instance="a"}', values: "59x70 61x80"}
      - {series: 'triplewire_validation_violations{instance="b"}', values: "59x70 61x3 59x76"}
    alert_rule_test:
      - {alertname: TriplewireViolationsRising, eval_time: 65m}
      - alertname: TriplewireViolationsRising
        eval_time: 85m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations:
              summary: "The data of a has more violations than an hour ago: 61"
              description: "Updates have added violations of the SHACL shapes. `triplewire validate` lists them."
      - {alertname: TriplewireViolationsRising, eval_time: 140m}

  - name: retention stays behind; elsewhere it catches up after a load
    interval: 1m
    input_series:
      - {series: 'triplewire_retention_lag_seconds{instance="a"}', values: "120x30"}
      - {series: 'triplewire_retention_lag_seconds{instance="b"}', values: "86400x10 1x20"}
    alert_rule_test:
      - {alertname: TriplewireRetentionBehind, eval_time: 10m}
      - alertname: TriplewireRetentionBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations: {summary: "Retention at a is 2m 0s behind"}
