//! Rates of clients, and the throttle times that hold them to their quotas. `[P]`
