//! APIs for settings of topics, brokers and groups, and for quotas of clients.

pub mod alter_client_quotas;
pub mod alter_configs;
pub mod alter_loggers;
pub mod alteration;
pub mod describe_client_quotas;
pub mod describe_configs;
mod dynamic_addresses;
mod dynamic_sasl;
pub mod each_resource;
pub mod incremental_alter_configs;
pub mod list_config_resources;
mod rights;
pub mod seed_keys;
pub mod view;
