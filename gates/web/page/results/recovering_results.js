// A subscription that recovers by itself. A failed subscription to alarms or readings could be taken for an all-clear.

import { session } from "../api/session.js";
import { Retrier } from "../dashboards/retrier.js";
import { QueryResults } from "./query_results.js";

/** Live results that subscribe again after a failure, and when the user's rights may have changed. */
export class RecoveringResults extends QueryResults {
  resubscribe = () => this.run(this.followedQuery, { isLive: true });
  retrier = new Retrier(this.resubscribe).observe(this);

  follow(sparql) {
    this.followedQuery = sparql;
    session.addEventListener("change", this.resubscribe);
    this.resubscribe();
  }

  unfollow() {
    this.followedQuery = null;
    session.removeEventListener("change", this.resubscribe);
    this.retrier.cancel();
    this.stop();
  }
}
