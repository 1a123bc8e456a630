//! Access control lists, with the rules of Kafka's StandardAuthorizer. `[P]`
