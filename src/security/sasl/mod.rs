//! SASL mechanisms for servers and clients, and their JAAS settings. `[P]`
