//! Examples and seeded properties of the judge.

use ottla_system::sys::random::Random;
use ottla_system::testing::fuzz::{each_seed, fuzz};
use serde_json::json;

use super::*;
use crate::report::Outcome;

const EXACTLY_ONCE: Rules = Rules { is_exactly_once: true, has_bad_record: false };
const BAD_RECORD: Rules = Rules { is_exactly_once: false, has_bad_record: true };

fn record(key: impl ToString, value: impl ToString) -> Item {
    Item { key: Some(key.to_string()), value: Some(value.to_string()) }
}

fn order(id: u64) -> Item {
    record(format!("c{}", id % 5), json!({"order": id, "cents": 1000 + 7 * id}))
}

fn context(orders: u64) -> Context {
    Context::new((1..=orders).map(order).collect(), false, vec!["2027-01-31".into()])
}

fn topic(name: &str, items: Vec<Item>) -> Results {
    Results::from([(Source::Topic(name.into()), items)])
}

fn lines(text: &str) -> Results {
    Results::from([(Source::Lines(0), Item::of_output(text))])
}

fn shuffled(mut ids: Vec<u64>, dice: &Random) -> Vec<u64> {
    for index in (1..ids.len()).rev() {
        ids.swap(index, dice.below(index as u64 + 1) as usize);
    }
    ids
}

/// These are the results of a service that has processed these orders, in one of several styles.
fn invoices(style: u64, ids: &[u64], dice: &Random) -> Results {
    let first_serial = 1 + style % 2 * 99;
    let items = ids.iter().zip(first_serial..).map(|(id, serial)| {
        let (cents, key, random) = (1000 + 7 * id, format!("c{}", id % 5), dice.uuid());
        let time = format!("2027-01-31T10:{:02}", dice.below(2));
        match style {
            0 => record(key, json!({"order": id, "cents": cents, "n": serial, "id": random.to_string(), "at": time})),
            1 => record(random, json!({"invoice": format!("INV-{serial:05}"), "items": [{"ref": id}], "day": "2027-01-31"})),
            2 => record(key, format!("order {id} was billed at {time} as {random}")),
            3 => record(key, json!({"payload": json!({"order": id, "at": time}).to_string(), random.to_string(): 1})),
            _ => Item { key: None, value: Some(format!("{serial}|{key}|{id}|{time}")) },
        }
    });
    topic("invoices", items.collect())
}

#[test]
fn only_lost_and_duplicated_records_count_whatever_else_varies() {
    each_seed(300, |seed| {
        let dice = Random::from_seed(seed);
        let (style, count) = (seed % 5, 12 + dice.below(30));
        let ids = || shuffled(Vec::from_iter(1..=count), &dice);
        let runs = [invoices(style, &ids(), &dice), invoices(style, &ids(), &dice)];
        let expectation = Expectation::learn([&runs[0], &runs[1]], &context(count)).unwrap();

        let (lost, twice) = (dice.below(3) as usize, dice.below(3) as usize);
        let mut processed = ids().split_off(lost);
        processed.extend_from_within(..twice);
        let found = invoices(style, &shuffled(processed, &dice), &dice);
        let difference = expectation.compare(&found, Rules::default());
        assert!(difference.unexpected.is_empty(), "{difference:?}");
        assert_eq!((difference.missing.len(), difference.allowed_duplicates.len()), (lost, twice));
        let strict = expectation.compare(&found, EXACTLY_ONCE);
        assert_eq!(Outcome::of(&strict) == Outcome::Ok, lost + twice == 0);
    });
}

/// Returns the running totals of each customer. The cache of Kafka Streams drops some updates.
fn totals(ids: &[u64], drops: impl Fn() -> bool) -> Results {
    let (mut sums, mut items) = ([0; 5], Vec::new());
    for (index, id) in ids.iter().enumerate() {
        sums[*id as usize % 5] += id;
        if !ids[index + 1..].iter().any(|it| it % 5 == id % 5) || !drops() {
            items.push(record(id % 5, sums[*id as usize % 5]));
        }
    }
    topic("totals", items)
}

#[test]
fn an_aggregation_is_judged_by_the_last_value_of_each_key() {
    each_seed(100, |seed| {
        let dice = Random::from_seed(seed);
        let (mut ids, sometimes) = (Vec::from_iter(1..=20), || dice.below(2) == 0);
        let runs = [totals(&ids, || true), totals(&ids, || false)];
        let expectation = Expectation::learn([&runs[0], &runs[1]], &context(20)).unwrap();
        let outcome =
            |ids: &[u64]| Outcome::of(&expectation.compare(&totals(ids, sometimes), EXACTLY_ONCE));
        assert_eq!(outcome(&ids), Outcome::Ok);
        match dice.below(2) {
            0 => ids.push(1 + dice.below(20)),
            _ => drop(ids.remove(dice.below(20) as usize)),
        }
        assert_eq!(outcome(&ids), Outcome::Wrong);
    });
}

#[test]
fn results_that_could_hide_a_loss_cannot_be_judged() {
    let dice = Random::from_seed(1);
    let each =
        |count: u64, item: &dyn Fn(u64) -> Item| topic("out", (1..=count).map(item).collect());
    let anonymous =
        || each(20, &|id| record(id % 5, json!({"id": dice.uuid().to_string(), "status": "ok"})));
    let unkeyed = |count| each(count, &|id| Item { key: None, ..order(id) });
    let random = || each(20, &|_| Item { key: None, value: Some(dice.uuid().to_string()) });
    let repeats = each(25, &|id| order(if id > 20 { id - 5 } else { id }));
    let stale = each(10, &|id| record(id % 5, 100 + id));
    for (first, second, reason) in [
        (
            anonymous(),
            anonymous(),
            "cannot be told apart without the fields that differ between runs (id)",
        ),
        (unkeyed(20), unkeyed(19), "out has 20 results in one and 19 in the other"),
        (unkeyed(20), Results::new(), "20 results in one and 0"),
        (random(), random(), "agree in no field"),
        (each(20, &order), repeats, "more duplicates"),
        (each(5, &|id| record(id % 5, id)), stale, "differ in value"),
    ] {
        let refusal = Expectation::learn([&first, &second], &context(20)).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn a_dead_letter_accounts_only_for_its_own_record() {
    let all = topic(
        "invoices",
        (1..=20).map(|id| record("k", json!({"order": id, "due": 500 + id}))).collect(),
    );
    let expectation = Expectation::learn([&all, &all], &context(20)).unwrap();
    let judge = |lost: &[usize], letters: Vec<Item>, rules| {
        let mut results = all.clone();
        let invoices = results.values_mut().next().unwrap();
        lost.iter().rev().for_each(|id| drop(invoices.remove(id - 1)));
        results.extend(topic("orders.DLT", letters));
        expectation.compare(&results, rules).missing.len()
    };
    let wrapped = record("k", json!({"error": "refused", "record": order(7).value}));
    assert_eq!(judge(&[7], vec![order(7)], Rules::default()), 0);
    assert_eq!(judge(&[7], vec![wrapped], Rules::default()), 0);
    let encoded = record("k", json!({"payload": "eyJjZW50cyI6MTA0OSwib3JkZXIiOjd9"}));
    assert_eq!(judge(&[7], vec![encoded], Rules::default()), 0);
    assert_eq!(judge(&[7], vec![record("k", json!({"order": 7}))], Rules::default()), 0);
    assert_eq!(judge(&[7], vec![record("k", "the write has failed")], Rules::default()), 1);
    assert_eq!(judge(&[7], vec![order(8)], Rules::default()), 1);
    assert_eq!(judge(&[7, 8], vec![order(7), order(7)], Rules::default()), 1);
    assert_eq!(judge(&[7], vec![order(7)], BAD_RECORD), 1);
}

#[test]
fn two_events_for_each_record_differ_in_the_fields_that_they_have() {
    let events = |id| {
        [json!({"order": id}), json!({"order": id, "sent": "2027-01-31"})].map(|it| record("k", it))
    };
    let all = topic("tracking", (1..=8).flat_map(events).collect());
    let expectation = Expectation::learn([&all, &all], &context(8)).unwrap();
    let mut found = all.clone();
    let items = found.values_mut().next().unwrap();
    items[1] = items[0].clone();
    assert_eq!(Outcome::of(&expectation.compare(&found, Rules::default())), Outcome::Lost);
}

#[test]
fn a_running_total_is_compared_beside_the_records_that_carry_it() {
    let run = |ids: &[u64], restart: usize| {
        let mut sums = [0; 5];
        let items = ids.iter().enumerate().map(|(index, id)| {
            if index == restart {
                sums = [0; 5];
            }
            sums[*id as usize % 5] += 100 + id;
            record(
                id % 5,
                json!({"last": id, "total": sums[*id as usize % 5], "ms": u8::from(index == 0)}),
            )
        });
        topic("totals", items.collect())
    };
    each_seed(50, |seed| {
        let dice = Random::from_seed(seed);
        let ids = || shuffled(Vec::from_iter(1..=30), &dice);
        let (first, mut second) = (ids(), ids());
        // The two runs begin in different partitions.
        if first[0] == second[0] {
            second.reverse();
        }
        let expectation =
            Expectation::learn([&run(&first, 0), &run(&second, 0)], &context(30)).unwrap();
        let outcome =
            |restart| Outcome::of(&expectation.compare(&run(&ids(), restart), Rules::default()));
        assert_eq!((outcome(0), outcome(10)), (Outcome::Ok, Outcome::Wrong));
    });
}

#[test]
fn the_output_of_a_query_is_judged_by_its_meaning() {
    for (first, second, found, rules, outcome) in [
        ("oil|590.41", "oil|590.4100000000001", "oil|590.4099999999999", EXACTLY_ONCE, Outcome::Ok),
        ("oil|590.41", "oil|590.4100000000001", "oil|590.42", EXACTLY_ONCE, Outcome::Wrong),
        (
            r#"[{"a":5},{"a":9}]"#,
            r#"[{"a":9},{"a":5}]"#,
            "[{\"a\":9},\n{\"a\":5}]",
            EXACTLY_ONCE,
            Outcome::Ok,
        ),
        (
            r#"{"rows":[5,9]}"#,
            r#"{"rows":[9,5]}"#,
            r#"{"rows":[5,9,9]}"#,
            EXACTLY_ONCE,
            Outcome::Duplicated,
        ),
        ("36", "36", "37", BAD_RECORD, Outcome::Ok),
        ("36", "36", "35", BAD_RECORD, Outcome::Wrong),
        ("36", "36", "37", EXACTLY_ONCE, Outcome::Wrong),
    ] {
        let expectation =
            Expectation::learn([&lines(first), &lines(second)], &context(36)).unwrap();
        assert_eq!(Outcome::of(&expectation.compare(&lines(found), rules)), outcome, "{found}");
    }
}

#[test]
fn ordinary_events_are_no_dead_letters() {
    assert!(
        ["orders.DLT", "orders-retry-0", "dead_letters", "errors"]
            .into_iter()
            .all(looks_like_dead_letters)
    );
    assert!(
        !["orders-rejected", "payment-failed", "deadlines"]
            .into_iter()
            .any(looks_like_dead_letters)
    );
}

#[test]
fn a_bad_record_may_have_a_result_of_its_own() {
    let (all, more) =
        (topic("out", (1..=8).map(order).collect()), topic("out", (1..=9).map(order).collect()));
    let expectation = Expectation::learn([&all, &all], &context(8)).unwrap();
    assert_eq!(Outcome::of(&expectation.compare(&more, BAD_RECORD)), Outcome::Ok);
    assert_eq!(Outcome::of(&expectation.compare(&more, Rules::default())), Outcome::Wrong);
}

#[test]
fn a_table_is_compared_without_its_decoration_and_its_serial_number() {
    let table = |rows: &[(u64, u64)]| {
        let body =
            String::from_iter(rows.iter().map(|(serial, id)| format!(" {serial:3} | {id:5}\n")));
        lines(&format!(
            " id | order\n----+{}\n{body}({} rows)\n\n",
            "-".repeat(rows.len()),
            rows.len()
        ))
    };
    let mut context = context(4);
    context.has_one_partition = true;
    let plain = table(&[(1, 1), (2, 2), (3, 3), (4, 4)]);
    let expectation = Expectation::learn([&plain, &plain], &context).unwrap();
    let outcome = |rows| Outcome::of(&expectation.compare(&table(rows), Rules::default()));
    assert_eq!(outcome(&[(1, 1), (2, 2), (7, 3), (8, 4)]), Outcome::Ok);
    assert_eq!(outcome(&[(1, 1), (2, 2), (3, 3), (4, 3), (5, 4)]), Outcome::Duplicated);
    assert_eq!(outcome(&[(1, 1), (2, 2), (3, 4)]), Outcome::Lost);
}

#[test]
fn an_ignored_field_is_not_compared_and_must_exist() {
    let run = |attempt: u64| {
        topic(
            "out",
            (1..=8).map(|id| record(id, json!({"meta": [{"attempt": attempt}]}))).collect(),
        )
    };
    let ignoring = |name: &str| {
        let context = Context { ignored: vec![name.into()], ..context(8) };
        Expectation::learn([&run(1), &run(1)], &context)
    };
    for name in ["meta", "meta.attempt"] {
        assert!(ignoring(name).unwrap().compare(&run(2), Rules::default()).unexpected.is_empty());
    }
    assert!(ignoring("met").unwrap_err().ends_with("They have key, meta.attempt."));
}

#[test]
fn any_bytes_are_a_result_that_equals_itself_and_prints_on_one_line() {
    let corpus = [
        r#"{"a":[1,{"b":"{\"c\":2}"}],"d":{}}"#,
        "1|x|2027-01-31",
        "a b\tc",
        "7,8",
        "\0\0\0\0\0\0\0\x07",
    ];
    fuzz(2000, &corpus.map(Vec::from), |bytes| {
        let item = record("k", item::text_of(bytes));
        assert!(!item.to_string().contains(['\n', '\x1b']));
        let results = topic("out", vec![item]);
        let expectation = Expectation::learn([&results, &results], &context(1)).unwrap();
        assert_eq!(Outcome::of(&expectation.compare(&results, EXACTLY_ONCE)), Outcome::Ok);
    });
}

/// Returns a context in which the orders of a customer are in one partition, or else spread over three.
fn partitioned(orders: u64, is_by_key: bool) -> Context {
    let partition = |id| (if is_by_key { id % 5 } else { id } % 3) as usize;
    Context { partitions: (1..=orders).map(partition).collect(), ..context(orders) }
}

#[test]
fn a_key_is_in_order_if_deleting_duplicates_leaves_its_order() {
    let run = |ids: &[u64]| topic("invoices", ids.iter().copied().map(order).collect());
    let all = Vec::from_iter(1..=15);
    let expectation = Expectation::learn([&run(&all), &run(&all)], &partitioned(15, true)).unwrap();
    assert_eq!(expectation.disorder(), Some(Vec::new()));
    // The orders 1, 6 and 11 have one key.
    for (ids, early) in [
        (&[1, 6, 11][..], None),
        (&[1, 6, 11, 6], None),
        (&[6, 1, 6, 11], None),
        (&[1, 11], None),
        (&[2, 1, 7, 6, 11], None),
        (&[6, 1, 11], Some(6)),
        (&[1, 11, 11, 6], Some(11)),
    ] {
        let found = expectation.compare(&run(ids), Rules::default()).out_of_order;
        assert_eq!(found.into_iter().next().map(|it| it.1), early.map(order), "{ids:?}");
    }
}

#[test]
fn only_keys_from_one_partition_have_an_order() {
    let run = |ids: Vec<u64>| topic("invoices", ids.into_iter().map(order).collect());
    let runs = [run((1..=15).rev().collect()), run((1..=15).collect())];
    let disorder = |context| Expectation::learn([&runs[0], &runs[1]], &context).unwrap().disorder();
    assert_eq!(disorder(partitioned(15, true)).unwrap().len(), 5);
    assert_eq!(disorder(partitioned(15, false)), None);

    // The input's keys include those of the results, which come from another field all the same.
    let input = (0..15).map(|id| record(id, json!({"customer": id % 5, "cents": 100 + id})));
    let context = Context {
        partitions: (0..15).map(|id| id % 3).collect(),
        ..Context::new(input.collect(), false, Vec::new())
    };
    let run =
        |ids: Vec<u64>| topic("spent", ids.iter().map(|id| record(id % 5, 100 + id)).collect());
    let runs = [run((0..15).rev().collect()), run((0..15).collect())];
    assert_eq!(Expectation::learn([&runs[0], &runs[1]], &context).unwrap().disorder(), None);
}

#[test]
fn a_constant_is_left_out_only_if_its_name_says_that_it_counts_attempts() {
    for (header, query, row, is_left_out) in [
        ("", "", r#"{"id":ID,"retryCount":N}"#, true),
        ("", "", r#"{"id":ID,"entries":N}"#, false),
        ("id|ATTEMPTS\n", "", "ID|N", true),
        ("id|charges\n", "", "ID|N", false),
        ("", "psql -c 'SELECT id,\n p.attempts FROM payments p'", "ID|N", true),
        ("", "select attempts, charges from payments", "ID|N", false),
        ("", "SELECT * FROM attempts", "ID|N", false),
    ] {
        let run = |raised: u64| {
            let line = |id: u64| {
                row.replace("ID", &(7 * id).to_string())
                    .replace('N', if id == raised { "2" } else { "1" })
                    + "\n"
            };
            lines(&(header.to_owned() + &String::from_iter((1..=12).map(line))))
        };
        let context = Context { queries: vec![query.to_owned()], ..context(12) };
        let expectation = Expectation::learn([&run(0), &run(0)], &context).unwrap();
        let outcome = Outcome::of(&expectation.compare(&run(3), Rules::default()));
        assert_eq!(outcome == Outcome::Ok, is_left_out, "{header}{query}{row}");
    }
}

#[test]
fn a_missing_row_has_no_value_of_another_run() {
    let rows = |run: u64, count: u64| {
        let row = |id| format!("u{run}x{id} | {} | {}\n", 7 * id, json!({"at": 100 * run + id}));
        lines(&String::from_iter((1..=count).map(row)))
    };
    let expectation = Expectation::learn([&rows(1, 9), &rows(2, 9)], &context(9)).unwrap();
    let difference = expectation.compare(&rows(3, 8), Rules::default());
    assert_eq!(difference.missing[0].1.to_string(), "* | 63 | {}");
}

#[test]
fn a_call_that_has_lost_its_idempotency_key_is_no_dead_letter() {
    let source = |stub: &str, has_keys| Source::Calls { stub: stub.to_owned(), has_keys };
    let calls = |count| Results::from([(source("API", true), (1..=count).map(order).collect())]);
    let expectation = Expectation::learn([&calls(9), &calls(9)], &context(9)).unwrap();
    for (count, stub, outcome) in
        [(9, "API", Outcome::Duplicated), (8, "API", Outcome::Ok), (9, "OTHER", Outcome::Wrong)]
    {
        let mut sample = Sample { results: calls(count), ..Sample::default() };
        sample.results.insert(source(stub, false), vec![order(9)]);
        let difference = expectation.compare_run(&sample, Rules::default());
        assert_eq!((Outcome::of(&difference), difference.dead_letters), (outcome, 0));
    }
}

#[test]
fn a_dead_letter_can_have_its_record_in_hexadecimal() {
    let orders = |count| topic("invoices", (1..=count).map(order).collect());
    let expectation = Expectation::learn([&orders(9), &orders(9)], &context(9)).unwrap();
    let digits = String::from_iter(order(9).value.unwrap().bytes().map(|it| format!("{it:02x}")));
    let mut results = orders(8);
    results.insert(Source::Parked, Item::of_output(&format!("refused|\\x{digits}")));
    assert_eq!(Outcome::of(&expectation.compare(&results, Rules::default())), Outcome::Ok);
}
