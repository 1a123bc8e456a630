"""Uses the web UI's groups, topics and Flow in Chromium, with stuck consumers, 50 topics and long names.

No unknown lag may look like 0, and the diagram must fit the window. `--pictures DIRECTORY` saves screenshots."""

import argparse
import tempfile
from contextlib import closing
from pathlib import Path

from rig import add_option, live_groups, software, wire
from rig.browser import ENTER, MARKUP, Browser, Page
from rig.steps import expect, run_steps, select_steps
from rig.terminal import LocalBroker, local_broker
from rig.values import same

TOPICS = [f"company.logistics.warehouse-management.shipment-events.region-{number:02}" for number in range(49)] + ["W" * 249]


class Visit(Page):
    def __init__(self, browser: Browser, broker: LocalBroker, pictures: Path | None) -> None:
        super().__init__(browser, broker.url)
        self.broker = broker
        self.pictures = pictures
        self.groups = live_groups.LiveGroups(broker.address)

    def inspect(self, name: str) -> None:
        if self.pictures:
            self.browser.picture(self.pictures / f"{name}.png")
        self.check_layout()
        same(self.browser.errors(), [])


def a_consumer_is_stuck_on_its_first_record(visit: Visit) -> None:
    visit.broker.run("produce jobs", "job\n" * 500)
    visit.groups.join_consumer_group("stuck", "member", "jobs")
    for path in "groups", "topics/jobs/consumers", "groups/stuck":
        visit.go(path, "≤ 500 no commit in 1 partition")
    visit.see("Lag ≤ 500 peak 500")
    visit.inspect("stuck")
    visit.go("flow?node=group:stuck", "lag ≤ 500", "reads jobs 0 ≤ 500")
    expect("the lag is unknown", visit.broker.run("groups describe stuck").stderr)
    visit.groups.leave("ConsumerGroupHeartbeat", "stuck", "member")
    visit.go("groups/stuck", "Lag unknown")
    visit.use("Reset offsets")
    visit.fill(other="jobs", to="offset", offset="1")
    visit.see("jobs-0 – 1")
    visit.inspect("reset")
    visit.confirm()
    visit.see("Lag 499 Type", "Lag 499 peak")


def a_stopped_group_was_stuck_in_one_partition(visit: Visit) -> None:
    visit.broker.run("topics create halves --partitions 3")
    for partition in 0, 1:
        visit.broker.run(f"produce halves --partition {partition}", "record\n" * 7)
    visit.broker.run("consumer-groups reset-offsets half --create --topic halves:0 --to-latest --execute")
    visit.go("groups/half", "Lag ≤ 7 no commit in 1 partition")
    visit.act("Reset offsets", "halves-1 – 7", to="latest")
    visit.see("Lag 0 Type")
    visit.broker.run("produce second", "record")
    visit.act("Reset offsets", "second-0 – 0", topic="*", other="second")
    visit.see("Lag 1 Type")


def a_new_topic_takes_replicas_and_settings(visit: Visit) -> None:
    visit.go("topics")
    visit.use("Create topic")
    visit.fill(name="prices", partitions="2", cleanup="compact,delete", retention="3600000")
    for replicas, settings, error in [("2", "", "replication factor of 2"), ("1", "<img>", "not of the form KEY=VALUE"),
                                      ("1", "no.such=1", "no.such"), ("1", "retention.ms=1", "The setting retention.ms is given twice.")]:
        visit.fill(replicas=replicas, settings=settings)
        visit.confirm()
        visit.see(error)
        visit.inspect("create")
    visit.fill(settings="segment.ms = 7654321\n\nmax.message.bytes=5000")
    visit.confirm()
    visit.see("Created prices.")
    described = visit.broker.run("topics describe prices").stdout
    for fact in "PartitionCount: 2", "policy=compact,delete", "retention.ms=3600000", "segment.ms=7654321", "max.message.bytes=5000":
        expect(fact, described)


def flow_with_50_topics_fits_the_window(visit: Visit) -> None:
    for number, topic in enumerate(TOPICS):
        wire.create_topic(visit.broker.address, topic)
        visit.groups.join_consumer_group(f"analytics-pipeline-shipment-enrichment-consumers-{number:02}", "member", topic)
    for number, topic in enumerate(TOPICS[30:]):
        visit.broker.run(f"produce {topic} -X client.id=warehouse-management-service-production-{number % 6}", "record\n" * 20)
    busiest = TOPICS[40]
    visit.broker.run(f"produce {busiest} -X 'client.id={MARKUP}'", "record\n" * 20000)
    visit.broker.run(f"produce {TOPICS[-1]} -X 'client.id={'倉庫' * 40}'", "record\n" * 1000)
    visit.go("flow", "Topics: the most active", MARKUP, "倉庫")
    visit.inspect("flow")
    same(visit.texts("svg .topic title")[0], busiest)
    same(visit.browser.run("document.querySelector('.diagram').getBoundingClientRect().bottom <= innerHeight"), True)
    overflows = "one => one.getBBox().x + one.getBBox().width > one.parentNode.querySelector('rect').getBBox().width"
    same(visit.browser.run(f"[...document.querySelectorAll('svg a text')].filter({overflows}).length"), 0)
    visit.tab_to("svg .topic")
    visit.browser.press(ENTER)
    visit.expect("svg a title", [MARKUP, "warehouse-management-service-production-4", busiest, "analytics-pipeline-shipment-enrichment-consumers-40"])
    visit.tab_to("svg .client:last-child")
    visit.browser.press(ENTER)
    visit.expect("svg .topic title", [busiest, TOPICS[34], TOPICS[46]])
    visit.inspect("neighbours")
    visit.use("Show all")
    visit.see("Topics: the most active")
    for size in "phone", "desktop":
        visit.browser.show_as(size, "light")
        for path, text in [("groups?sort=-lag", "≤ 20,020"), ("topics", "region-48"), ("flow?filter=region-07", "consumers-07")]:
            visit.go(path, text)
            visit.inspect(f"{path.partition('?')[0]}-{size}")


def flow_keeps_what_tells_names_apart(visit: Visit) -> None:
    subjects = ["invoices", "payments", "refunds", "reminders"]
    for subject in subjects:
        topic = f"com.example.production.europe-north.{subject}.accounting-domain-events.compacted.v1"
        visit.broker.run(f"produce {topic} -X client.id=AccountingPlatformProduction{subject.title()}OutboxRelayServiceProducer", "record")
        visit.groups.join_consumer_group(f"analytics-pipeline-production-{subject}-enrichment-consumers-blue", "member", topic)
    visit.go("flow?filter=accounting", "RemindersOutboxRelayServiceProducer writes", "reminders-enrichment-consumers-blue reads")
    visit.inspect("similar-names")
    for kind in "client", "topic", "group":
        labels = visit.texts(f"svg .{kind} text:not(.note)")
        same(sorted(subject for subject in subjects for label in labels if subject in label.lower()), subjects)


STEPS = [a_consumer_is_stuck_on_its_first_record, a_stopped_group_was_stuck_in_one_partition, a_new_topic_takes_replicas_and_settings,
         flow_with_50_topics_fits_the_window, flow_keeps_what_tells_names_apart]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser, "--scenario")
    parser.add_argument("--pictures", type=Path, metavar="DIRECTORY", help="save screenshots there")


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with tempfile.TemporaryDirectory() as directory, local_broker(software.ottla(), *live_groups.SETTINGS) as broker, closing(Browser(directory)) as browser:
        browser.show_as("desktop", "light")
        return run_steps(select_steps(STEPS, arguments.step), Visit(browser, broker, arguments.pictures))
