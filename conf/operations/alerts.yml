# Alert rules. Severity `page` needs attention now, `ticket` today. Most brokers stay well below these thresholds.

groups:
  - name: triplewire
    rules:
      - alert: TriplewireDown
        expr: up{job=~"triplewire.*"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          description: "/metrics has been unreachable for a minute. Check that the process is running and that Prometheus has access."

      - alert: TriplewireStuck
        expr: triplewire_healthy == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The core of {{ $labels.instance }} is stuck"
          description: "An update or subscribe request has exceeded scheduler.timeout_s and is blocking all others."

      - alert: TriplewireQueueGrowing
        expr: triplewire_requests_waiting > 0.5 * triplewire_requests_waiting_limit
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} requests are queued at {{ $labels.instance }}"
          description: "Updates arrive faster than they are applied. Once the queue reaches scheduler.queue_size, they are rejected (429)."

      - alert: TriplewireRefusing
        expr: rate(triplewire_refused_total[5m]) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is rejecting requests because its queue is full"

      - alert: TriplewireUpdatesSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(triplewire_update_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The 99th percentile of update latency is {{ $value | humanizeDuration }} at {{ $labels.instance }}"
          description: "Measured from admission to response. triplewire_core_wait_seconds shows the time spent in the queue."

      - alert: TriplewireJournalFailing
        expr: triplewire_problem{part=~"updates|syncing"} == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} can't write its journal ({{ $labels.part }})"
          description: "The disk is full, or the disk or Kafka is failing. Updates are rejected until it recovers; /health shows the cause."

      - alert: TriplewirePartFailing
        expr: triplewire_problem{part=~"queries|endpoint|files|storage|disk|memory|trackers|outputs|inputs|inference|validation|alarms|triggers|geometries|retention|history|summaries|tasks|monitoring"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "A component of {{ $labels.instance }} is failing: {{ $labels.part }}"
          description: "The component recovers automatically once the cause is fixed; /health and the log show the cause."

      - alert: TriplewireInputBehind
        expr: triplewire_input_lag_seconds > 10
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "An input of {{ $labels.instance }} is {{ $value | humanizeDuration }} behind"
          description: "Messages arrive faster than they are applied, so results and alarms are late. /health names the input."

      - alert: TriplewireInputRefusing
        expr: triplewire_input_messages_set_aside > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "Inputs of {{ $labels.instance }} have set messages aside: {{ $value }}"
          description: "The messages could not become updates. /health names the input, and `triplewire connectors list` shows the reasons."

      - alert: TriplewireInputLosing
        expr: increase(triplewire_input_messages_lost_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "An input of {{ $labels.instance }} has lost messages"
          description: "MQTT messages with QoS 0 were dropped, or Kafka deleted unread records. /health names the input and the cause."

      - alert: TriplewireDataLost
        expr: increase(triplewire_losses_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "A component of {{ $labels.instance }} has lost data: {{ $labels.part }}"
          description: "The log says what was lost and why, and /health names the last loss for an hour."

      - alert: TriplewireOutputRejected
        expr: increase(triplewire_output_messages_set_aside_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "An output of {{ $labels.instance }} has set a message aside"
          description: "Its receiver has rejected the message, and does not get it. /health names the output and the reason, under last_set_aside."

      - alert: TriplewireHistoryFailed
        expr: increase(triplewire_history_failures_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "A history of {{ $labels.instance }} has failed to record points"
          description: "Points that could not be stored are retried, and changed rows that could not be computed are found by evaluating the whole query. The log says which."

      - alert: TriplewireViolationsRising
        expr: triplewire_validation_violations > triplewire_validation_violations offset 1h
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The data of {{ $labels.instance }} has more violations than an hour ago: {{ $value }}"
          description: "Updates have added violations of the SHACL shapes. `triplewire validate` lists them."

      - alert: TriplewireRetentionBehind
        expr: triplewire_retention_lag_seconds > 60
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "Retention at {{ $labels.instance }} is {{ $value | humanizeDuration }} behind"

      - alert: TriplewireStreamNotKept
        expr: triplewire_problem{part="streams"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "A stream of {{ $labels.instance }} can't be persisted, or has lost events or its upstream source"
          description: "If the disk is full or failing, published items are rejected until it recovers; /health shows the cause."

      - alert: TriplewireUpkeepFailing
        expr: triplewire_problem{part=~"snapshots|flushes|renewals|rewrites"} == 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.part }} are failing at {{ $labels.instance }}"

      - alert: TriplewireClockSet
        expr: max without (part) (max_over_time(triplewire_problem{part="clock"}[10m])) == 1
        labels: {severity: ticket}
        annotations:
          summary: "The clock of {{ $labels.instance }} was changed"
          description: "Journal records may have wrong timestamps, so a point-in-time restore may produce the wrong dataset."

      - alert: TriplewireDeletionsHeld
        expr: triplewire_problem{part="deletions"} == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} holds deletions, because its clock is ahead of its running time"
          description: "If the clock is wrong, correct it before the time that /health names, or data is deleted early."

      - alert: TriplewireCertificateExpiring
        expr: triplewire_problem{part="certificate"} == 1
        for: 24h
        labels: {severity: ticket}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within 30 days, or is not valid"

      - alert: TriplewireCertificateExpired
        expr: triplewire_certificate_remaining_seconds < 0
        labels: {severity: page}
        annotations:
          summary: "The certificate of {{ $labels.instance }} has expired, so clients cannot connect over TLS"

      - alert: TriplewireReloadFailed
        expr: triplewire_problem{part="reload"} == 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} could not reload its certificate or permissions, and uses the previous ones"

      - alert: TriplewireSettingsDiffer
        expr: triplewire_problem{part="settings"} == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} would run with other settings after a restart or a takeover"

      - alert: TriplewireSyncSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(triplewire_journal_sync_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} to sync"

      - alert: TriplewireDiskFull
        expr: triplewire_journal_free_bytes < 1073741824
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | humanize1024 }}B are left on the journal's disk of {{ $labels.instance }}"

      - alert: TriplewireDiskFilling
        expr: >-
          predict_linear(triplewire_journal_free_bytes[6h], 86400) < 0
          and triplewire_journal_free_bytes < 10 * (triplewire_journal_bytes + 1073741824)
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "The journal's disk of {{ $labels.instance }} will be full within a day at the current rate"

      - alert: TriplewireFollowerAlone
        expr: triplewire_following_connected == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has lost its leader"

      - alert: TriplewireFollowerBehind
        expr: triplewire_following_lag_seconds > 30
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value | humanizeDuration }} behind its leader"

      - alert: TriplewireFollowersBehind
        expr: triplewire_journal_followers_behind_records > 10000
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "A follower of {{ $labels.instance }} has {{ $value }} records left to receive"

      - alert: TriplewireSlowSubscribers
        expr: increase(triplewire_slow_subscribers_total{outcome="closed"}[10m]) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "Subscribers of {{ $labels.instance }} are being disconnected for reading too slowly"

      - alert: TriplewireTokensRefused
        expr: sum by (job, instance) (rate(triplewire_errors_total{status="401"}[5m])) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanize }} requests per second reach {{ $labels.instance }} without a valid token"

      - alert: TriplewireFaults
        expr: sum by (job, instance) (increase(triplewire_errors_total{status="500"}[10m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} had internal errors; see its log"

      - alert: TriplewireSubscriptionMistakes
        expr: increase(triplewire_subscription_mistakes_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has computed a wrong change of results, and corrected it; see its log"

      - alert: TriplewireFilesRunningOut
        expr: process_open_fds > 0.8 * process_max_fds and on (job, instance) triplewire_healthy
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} files open, close to its limit"
