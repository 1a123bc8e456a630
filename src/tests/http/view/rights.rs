//! The web UI reaches other brokers as its node, so its routes must check the user's rights themselves.
//! Here the page of one broker is asked about a topic and about groups on each of three.

use std::net::SocketAddr;

use ottla_system::testing::attempts;
use serde_json::Value;

use super::secured::plain;
use crate::testing::secured::SecuredCluster;

const SETTINGS: [(&str, &str); 6] = [
    ("offsets.topic.num.partitions", "3"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("listener.name.client.sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512"),
    ("ottla.schema.registry.listener", "127.0.0.1:0"),
];

/// These routes respond to every user, with what that user may see.
const LISTS: [&str; 6] = [
    "overview",
    "topics?internal=true",
    "groups",
    "subjects",
    "faults",
    "schema-types?schema=$schema",
];

/// These need the right to describe a topic or a group. `$topic`, `$group` and `$broker` are replaced.
const DESCRIPTIONS: [&str; 6] = [
    "topic?name=$topic",
    "consumers?name=$topic",
    "group?name=$group",
    "subject?name=$topic-value",
    "sample?subject=$topic-value",
    "check-schema name=$topic-value&schema=$schema",
];

/// These need more than that. Those with a form are also sent as previews.
const OTHERS: [&str; 30] = [
    "history?topic=$topic",
    "broker?id=$broker",
    "acls",
    "users",
    "quotas",
    "records?topic=$topic&from=oldest",
    "record?topic=$topic&partition=0&offset=0",
    "count?topic=$topic&partition=0&start=0&end=1",
    "export?topic=$topic&partition=0&start=0&end=1&format=jsonl",
    "reset-offsets?name=$group&topic=$topic&to=offset&at=9",
    "reset-offsets name=$group&to=latest",
    "reset-offsets name=$group&to=offsets&offsets=$topic:0:0:1",
    "delete-group name=$group",
    "register-schema name=$topic-value&schema=$schema",
    "delete-schema name=$topic-value",
    "produce name=$topic&value=1",
    "upload name=$topic&format=lines&data=MQo%3D",
    "resend name=$topic&topic=open&ranges=0:0:1",
    "resend name=open&topic=$topic&ranges=0:0:1",
    "create-topic name=$topic-new",
    "add-partitions name=$topic&partitions=2&old=7",
    "empty-topic name=$topic&before=0:1",
    "delete-topic name=$topic",
    "set-topic-setting name=$topic&key=retention.ms&value=1&old=7",
    "set-broker-setting name=$broker&key=message.max.bytes&value=5000&old=7",
    "create-acl principal=User:alice&host=*&permission=ALLOW&operation=ALL&resource=TOPIC&pattern=LITERAL&name=$topic",
    "delete-acl principal=User:bob&host=*&permission=ALLOW&operation=READ&resource=TOPIC&pattern=LITERAL&name=$topic",
    "set-user name=bob&password=new",
    "delete-user name=bob&mechanism=SCRAM-SHA-512",
    "set-quota user=bob&key=producer_byte_rate&value=7",
];

/// The hashes of these names give each broker a consumer group and a share group.
const GROUPS: [&str; 6] = ["secret-a", "secret-b", "secret-c", "secret-d", "secret-e", "secret-f"];

struct Pages {
    cluster: SecuredCluster,
    all: [SocketAddr; 3],
}

impl Pages {
    fn start() -> Self {
        let mut cluster = SecuredCluster::start(&SETTINGS);
        cluster.add(&SETTINGS).unwrap();
        let all = [1, 2, 3].map(|id| cluster.node(id).http_address().unwrap());
        let pages = Self { cluster, all };
        let run = |line: &str| pages.cluster.administer(line);
        run(
            "topics create __consumer_offsets --replica-assignment 1,2,3 -c cleanup.policy=compact",
        );
        for (topic, broker) in [("secret-1", 1), ("secret-2", 2), ("secret-3", 3), ("open", 1)] {
            run(&format!("topics create {topic} --replica-assignment {broker}"));
            pages.admin(&format!("produce name={topic}&value=classified"));
            run(&format!("acls --add --allow-principal User:bob --operation Read --topic {topic}"));
        }
        for (index, group) in GROUPS.iter().enumerate() {
            let tool = if index < 3 { "groups" } else { "share-groups" };
            let topics = "--topic secret-1 --topic secret-2 --topic secret-3";
            run(&format!("{tool} reset-offsets {group} --create {topics} --to-earliest --execute"));
            pages.admin(&filled("register-schema name=$topic-value&schema=$schema", index));
        }
        pages.admin("set-user name=bob&password=old");
        pages.admin("set-quota user=bob&key=producer_byte_rate&value=1000");
        pages.allow("--add --operation All --topic open");
        let coordinator = |group| pages.admin(&format!("group?name={group}"))["coordinator"].take();
        for groups in GROUPS.map(coordinator).chunks(3) {
            assert!((1..=3).all(|id| groups.contains(&id.into())), "{groups:?}");
        }
        pages
    }

    /// Coordinators, leaders and the registry may still be loading.
    fn admin(&self, request: &str) -> Value {
        let ask = || plain(self.all[0], "admin:admin-secret", &format!("/api/{request}"));
        let (status, body) = attempts().map(|()| ask()).find(|(status, _)| *status != 502).unwrap();
        assert_eq!(status, 200, "{request}: {body}");
        serde_json::from_str(&body).unwrap()
    }

    fn allow(&self, rights: &str) {
        self.cluster.administer(&format!("acls --force --allow-principal User:alice {rights}"));
    }

    /// Returns all that the routes could change.
    fn state(&self) -> Vec<Value> {
        let lists = ["topics", "subjects", "acls", "users", "quotas"].map(|it| self.admin(it));
        let groups = (0..6).map(|index| self.admin(&filled("group?name=$group", index)));
        let resources = ["topic?name=$topic", "broker?id=$broker"].into_iter();
        let settings = resources.flat_map(|it| (0..3).map(move |index| filled(it, index)));
        let settings = settings.map(|request| self.admin(&request)["settings"].take());
        lists.into_iter().chain(groups).chain(settings).collect()
    }

    /// Sends Alice's requests about each broker's topic and groups. Returns a wrong response to each.
    fn ask(&self, templates: &[&str], check: fn(u16, &str) -> bool) -> Vec<String> {
        let wrong = |template: &str, index: usize| {
            let request = filled(template, index);
            let (status, body) =
                plain(self.all[2], "alice:alice-secret", &format!("/api/{request}"));
            // A refusal may repeat the names in the request.
            let names = ["$topic", "$group"].into_iter().filter(|it| template.contains(it));
            let rest = names.fold(body.clone(), |rest, it| rest.replace(&filled(it, index), ""));
            (!check(status, &rest)).then(|| format!("{request}: {status} {body}"))
        };
        let changes = templates.iter().filter(|it| it.contains(' ') && !it.contains("check="));
        let all = changes
            .map(|it| format!("{it}&check=true"))
            .chain(templates.iter().map(|it| (*it).to_owned()));
        let each = all.filter_map(|template| {
            let count = if template.contains("$group") { GROUPS.len() } else { 3 };
            (0..count).find_map(|index| wrong(&template, index))
        });
        each.collect()
    }
}

fn filled(template: &str, index: usize) -> String {
    let broker = (index % 3 + 1).to_string();
    let schema = r#"{"schema":"\"int\"","files":[{"name":"a.avsc","text":"\"int\""}]}"#;
    let named =
        template.replace("$topic", &format!("secret-{broker}")).replace("$group", GROUPS[index]);
    named
        .replace("$broker", &broker)
        .replace("$schema", &schema.replace('"', "%22").replace('\\', "%5C"))
}

fn is_refused(status: u16, body: &str) -> bool {
    status == 403 && !body.contains("secret")
}

#[test]
fn the_tables_have_every_route() {
    let routers = concat!(
        include_str!("../../../../crates/http/src/view/mod.rs"),
        include_str!("../../../../crates/http/src/view/changes.rs"),
    );
    let name = |text: &'static str| text.split([' ', '?', ':']).next().unwrap();
    let covered =
        Vec::from_iter([&LISTS[..], &DESCRIPTIONS, &OTHERS].concat().into_iter().map(name));
    let routes = ["// GET /api/", "// POST /api/"].map(|it| routers.split(it).skip(1));
    let routes = Vec::from_iter(routes.into_iter().flatten());
    assert!(!routes.is_empty());
    for route in routes {
        assert!(covered.contains(&name(route)), "{} is not covered", name(route));
    }
}

#[test]
fn a_user_without_rights_can_neither_read_nor_change_anything_on_any_broker() {
    let pages = Pages::start();
    let before = pages.state();
    let mut wrong = pages.ask(&LISTS, |status, body| status != 502 && !body.contains("secret"));
    wrong.extend(pages.ask(&[&DESCRIPTIONS[..], &OTHERS].concat(), is_refused));

    // The right to describe allows no change, and no preview of one.
    let describing = "--operation Describe --topic * --group *";
    pages.allow(&format!("--add {describing}"));
    wrong.extend(
        pages.ask(&DESCRIPTIONS, |status, body| status == 200 && !body.contains("classified")),
    );
    wrong.extend(pages.ask(&OTHERS, is_refused));
    pages.allow(&format!("--remove {describing}"));

    // The plans for a user's own groups tell nothing about other people's topics.
    let owning = "--operation All --group *";
    pages.allow(&format!("--add {owning}"));
    wrong.extend(
        pages.ask(&["group?name=$group"], |status, body| status == 200 && !body.contains("secret")),
    );
    wrong.extend(pages.ask(&["delete-group name=$group&check=true"], |status, body| {
        status == 200 && body.contains(r#""partitions":0"#) && body.contains("with its offsets.")
    }));
    wrong.extend(pages.ask(&["reset-offsets name=$group&to=offset&at=9"], |status, body| {
        status == 409 && body.contains("has no offsets")
    }));
    let is_reset_of_topic = |it: &&str| it.starts_with("reset-offsets") && it.contains("$topic");
    wrong.extend(
        pages.ask(&Vec::from_iter(OTHERS.into_iter().filter(is_reset_of_topic)), is_refused),
    );
    pages.allow(&format!("--remove {owning}"));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(pages.state(), before);

    a_preview_does_not_read_records_for_a_writer(&pages);
}

/// The plan of a write looks where a key's recent records are, if the user may read them.
fn a_preview_does_not_read_records_for_a_writer(pages: &Pages) {
    pages.cluster.administer("topics create keyed --replica-assignment 1,2,3");
    pages.allow("--add --operation Write --topic keyed");
    let preview = "produce name=keyed&key=k&value=v&check=true";
    let by_hash = pages.admin(preview)["partition"].as_i64().unwrap();
    let other = (by_hash + 1) % 3;
    pages.admin(&format!("produce name=keyed&key=k&value=v&anyway=true&partition={other}"));
    assert_eq!(pages.admin(preview)["partition"], other);
    for page in pages.all {
        let (_, body) = plain(page, "alice:alice-secret", &format!("/api/{preview}"));
        assert_eq!(serde_json::from_str::<Value>(&body).unwrap()["partition"], by_hash, "{body}");
    }
}
