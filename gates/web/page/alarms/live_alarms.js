// A subscription to alarms that recovers by itself, because a failed one could be taken for an all-clear.

import { session } from "../api/session.js";
import { Retrier } from "../dashboards/retrier.js";
import { QueryResults } from "../results/query_results.js";

/** Live results that subscribe again after a failure, and when the user's rights may have changed. */
export class LiveAlarms extends QueryResults {
  resubscribe = () => this.run(this.followedQuery, { isLive: true });
  retrier = new Retrier(this.resubscribe).observe(this);

  follow(sparql) {
    this.followedQuery = sparql;
    session.addEventListener("change", this.resubscribe);
    this.resubscribe();
  }

  unfollow() {
    session.removeEventListener("change", this.resubscribe);
    this.retrier.cancel();
    this.stop();
  }
}
