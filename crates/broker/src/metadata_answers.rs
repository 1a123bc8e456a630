//! Cached responses to Metadata, valid as long as the current image does not change.
//!
//! Clients ask every few minutes, and all at once after a change, mostly with the same few
//! requests. For a cluster with ten thousand partitions, the response is built once for all. It
//! depends only on its [`Question`] and the image, so a new image invalidates the cache.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use ottla_metadata::cluster::ClusterImage;
use ottla_network::ListenerInfo;
use ottla_protocol::messages::metadata_request::MetadataRequest;
use ottla_protocol::{Message as _, Writer};
use parking_lot::Mutex;

/// Maximum number of cached responses.
const ANSWERS: usize = 32;

/// Maximum size of all cached responses together. A larger one is not cached.
const BYTES: usize = 8 * 1024 * 1024;

/// Smaller responses are built as fast as they are found.
const SMALLEST: usize = 1024;

/// Maximum size of the request of a cached response.
const LONGEST: usize = 4096;

/// All that a response depends on besides the image.
#[derive(Clone, Debug)]
pub struct Question {
    /// Encoded again, because the parsed request keeps the whole frame in memory.
    request: Bytes,
    version: i16,
    listener: Arc<ListenerInfo>,
    controller: i32,
    /// With an authorizer, a bit for each topic of the image.
    visible: Vec<u8>,
}

impl Question {
    /// Request, version, listener and the broker that is returned as controller; `None` when the
    /// request is too long for the cache.
    pub fn new(
        request: &MetadataRequest,
        version: i16,
        listener: &Arc<ListenerInfo>,
        controller: i32,
    ) -> Option<Self> {
        let mut writer = Writer::new();
        request.encode(&mut writer, version).ok()?;
        let request = Some(writer.into_bytes()).filter(|bytes| bytes.len() <= LONGEST)?;
        Some(Self {
            request,
            version,
            listener: Arc::clone(listener),
            controller,
            visible: Vec::new(),
        })
    }

    /// The question of a client that may see only these of the image's topics. Clients with the
    /// same view share a response, and one whose rights have changed does not get its old one.
    pub fn showing(self, visible: &[bool]) -> Self {
        let bits =
            |topics: &[bool]| topics.iter().fold(0_u8, |bits, one| (bits << 1) | u8::from(*one));
        Self { visible: visible.chunks(8).map(bits).collect(), ..self }
    }

    fn is(&self, other: &Self) -> bool {
        self.version == other.version
            && self.controller == other.controller
            && self.listener.name == other.listener.name
            && self.request == other.request
            && self.visible == other.visible
    }
}

/// The cached responses.
#[derive(Debug, Default)]
pub struct MetadataAnswers {
    kept: Mutex<CachedAnswers>,
}

#[derive(Debug, Default)]
struct CachedAnswers {
    image: Weak<ClusterImage>,
    answers: VecDeque<(Question, Bytes)>,
    bytes: usize,
}

impl MetadataAnswers {
    /// The encoded response to the question for this image.
    pub fn get(&self, image: &Arc<ClusterImage>, question: &Question) -> Option<Bytes> {
        let kept = self.kept.lock();
        if !kept.is_from(image) {
            return None;
        }
        let (_, body) = kept.answers.iter().find(|(asked, _)| asked.is(question))?;
        Some(body.clone())
    }

    /// Caches a response, and removes the oldest ones if necessary.
    pub fn keep(&self, image: &Arc<ClusterImage>, question: Question, body: &Bytes) {
        if !(SMALLEST..=BYTES).contains(&body.len()) {
            return;
        }
        let mut kept = self.kept.lock();
        if !kept.is_from(image) {
            *kept = CachedAnswers { image: Arc::downgrade(image), ..CachedAnswers::default() };
        }
        while kept.answers.len() >= ANSWERS || kept.bytes + body.len() > BYTES {
            let Some((_, oldest)) = kept.answers.pop_front() else { break };
            kept.bytes -= oldest.len();
        }
        kept.bytes += body.len();
        kept.answers.push_back((question, body.clone()));
    }
}

impl CachedAnswers {
    /// While there is a weak reference, no other image can have the same address.
    fn is_from(&self, image: &Arc<ClusterImage>) -> bool {
        std::ptr::eq(self.image.as_ptr(), Arc::as_ptr(image))
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::RawTaggedField;
    use ottla_protocol::apis::ListenerKind;
    use ottla_protocol::messages::metadata_request::MetadataRequestTopic;

    use super::*;

    fn request(topics: usize) -> MetadataRequest {
        let topic = |number: usize| MetadataRequestTopic {
            name: Some(number.to_string().into()),
            ..Default::default()
        };
        MetadataRequest { topics: Some((0..topics).map(topic).collect()), ..Default::default() }
    }

    fn listener(name: &str) -> Arc<ListenerInfo> {
        Arc::new(ListenerInfo { name: name.into(), kind: ListenerKind::Broker })
    }

    fn question(version: i16, topics: usize) -> Question {
        Question::new(&request(topics), version, &listener("PLAINTEXT"), 1).unwrap()
    }

    fn body(len: usize) -> Bytes {
        vec![7; len].into()
    }

    #[test]
    fn a_cached_response_belongs_to_one_request_and_image() {
        let (answers, image) = (MetadataAnswers::default(), Arc::new(ClusterImage::empty("c")));
        answers.keep(&image, question(13, 1), &body(2000));
        assert_eq!(answers.get(&image, &question(13, 1)), Some(body(2000)));
        assert_eq!(answers.get(&image, &question(12, 1)), None);
        assert_eq!(answers.get(&image, &question(13, 2)), None);
        let elsewhere = Question { listener: listener("OTHER"), ..question(13, 1) };
        assert_eq!(answers.get(&image, &elsewhere), None);
        let another = Question { controller: 2, ..question(13, 1) };
        assert_eq!(answers.get(&image, &another), None);
        let next = Arc::new(ClusterImage::empty("c"));
        assert_eq!(answers.get(&next, &question(13, 1)), None);
        answers.keep(&next, question(13, 2), &body(3000));
        assert_eq!(answers.get(&image, &question(13, 1)), None, "the old ones are gone");
    }

    #[test]
    fn cached_memory_is_limited() {
        let (answers, image) = (MetadataAnswers::default(), Arc::new(ClusterImage::empty("c")));
        for topics in 0..100 {
            answers.keep(&image, question(9, topics), &body(BYTES / 10));
        }
        let kept = answers.kept.lock();
        assert!(kept.bytes <= BYTES && kept.answers.len() == 10);
        assert_eq!(kept.bytes, kept.answers.iter().map(|(_, body)| body.len()).sum::<usize>());
        drop(kept);
        for topics in 0..100 {
            answers.keep(&image, question(10, topics), &body(SMALLEST));
        }
        assert_eq!(answers.kept.lock().answers.len(), ANSWERS);
        answers.keep(&image, question(11, 1), &body(BYTES + 1));
        answers.keep(&image, question(11, 2), &body(SMALLEST - 1));
        assert!((1..3).all(|topics| answers.get(&image, &question(11, topics)).is_none()));
        assert!(answers.get(&image, &question(10, 99)).is_some());
    }

    /// The client id and other fields belong to the question, and count for its length.
    #[test]
    fn responses_to_large_requests_are_not_cached() {
        let tag = RawTaggedField { tag: 77, data: vec![7; 1 << 20].into() };
        let long = MetadataRequest { unknown_tagged_fields: vec![tag], ..request(1) };
        assert!(Question::new(&long, 12, &listener("PLAINTEXT"), 1).is_none());
        assert!(Question::new(&request(LONGEST), 12, &listener("PLAINTEXT"), 1).is_none());
    }
}
