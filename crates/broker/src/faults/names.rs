//! APIs and errors as users name them: in Kafka's or librdkafka's spelling, or by number. `[P]`

use ottla_protocol::ErrorCode;
use ottla_protocol::apis::Api;

/// The API of a rule that applies to each.
pub const ALL_APIS: &str = "all";

/// The least Jaro-Winkler similarity of a name that is suggested; 1 is equality.
const MIN_SIMILARITY: f64 = 0.8;

/// The errors that librdkafka names differently, or has in earlier releases.
const LIBRDKAFKA_ERRORS: [(&str, ErrorCode); 11] = [
    ("UNKNOWN", ErrorCode::UnknownServerError),
    ("INVALID_MSG", ErrorCode::CorruptMessage),
    ("UNKNOWN_TOPIC_OR_PART", ErrorCode::UnknownTopicOrPartition),
    ("INVALID_MSG_SIZE", ErrorCode::InvalidFetchSize),
    ("NOT_LEADER_FOR_PARTITION", ErrorCode::NotLeaderOrFollower),
    ("MSG_SIZE_TOO_LARGE", ErrorCode::MessageTooLarge),
    ("STALE_CTRL_EPOCH", ErrorCode::StaleControllerEpoch),
    ("GROUP_LOAD_IN_PROGRESS", ErrorCode::CoordinatorLoadInProgress),
    ("GROUP_COORDINATOR_NOT_AVAILABLE", ErrorCode::CoordinatorNotAvailable),
    ("NOT_COORDINATOR_FOR_GROUP", ErrorCode::NotCoordinator),
    ("TOPIC_EXCEPTION", ErrorCode::InvalidTopicException),
];

/// Without case and without separators between words.
fn folded(name: &str) -> String {
    name.replace(['_', '-'], "").to_ascii_lowercase()
}

pub fn api(name: &str) -> Option<Api> {
    if let Ok(key) = name.parse() {
        return Api::from_key(key);
    }
    let name = folded(name);
    // librdkafka's log has `ProduceRequest` and `ApiVersionRequest`.
    match name.trim_suffix("request") {
        "apiversion" => Some(Api::ApiVersions),
        name => Api::ALL.iter().copied().find(|api| folded(api.name()) == name),
    }
}

pub fn error(name: &str) -> Option<ErrorCode> {
    if let Ok(code) = name.parse() {
        return ErrorCode::from_code(code);
    }
    let name = folded(name);
    let name = name.trim_prefix("rdkafkaresperr");
    let mut all = ErrorCode::ALL.iter().map(|it| (it.name(), *it)).chain(LIBRDKAFKA_ERRORS);
    all.find(|(known, _)| folded(known) == name).map(|(_, error)| error)
}

/// The valid name that was most likely meant.
pub fn nearest<'a>(name: &str, valid: &[&'a str]) -> Option<&'a str> {
    let name = folded(name);
    let rated = valid.iter().map(|it| (strsim::jaro_winkler(&name, &folded(it)), *it));
    let best = rated.max_by(|a, b| a.0.total_cmp(&b.0));
    best.filter(|(similarity, _)| *similarity >= MIN_SIMILARITY).map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_names_the_same() {
        for name in ["api_versions", "API-VERSIONS", "ApiVersionRequest", "18"] {
            assert_eq!(api(name), Some(Api::ApiVersions), "{name}");
        }
        for name in ["NotLeaderOrFollower", "RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION", "6"] {
            assert_eq!(error(name), Some(ErrorCode::NotLeaderOrFollower), "{name}");
        }
        assert_eq!(error("-1"), Some(ErrorCode::UnknownServerError));
        assert!(Api::ALL.iter().all(|it| api(it.name()) == Some(*it)));
        assert!(ErrorCode::ALL.iter().all(|it| error(it.name()) == Some(*it)));
        assert_eq!((api("request"), api("999"), error("")), (None, None, None));
    }
}
