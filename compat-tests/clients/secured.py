"""The security columns of kcat and the Python rows; the argument is the row. rig/security_columns.py describes the input and the output."""

import asyncio
import logging
import re
import ssl
import subprocess
import sys
from contextlib import closing
from types import SimpleNamespace

FIELDS = ("action", "address", "tls", "certificates", "mechanism", "user", "password", "token", "topic", "group", "count", "value", "login_seconds")


def report(kind, text=""):
    print(kind, " ".join(str(text).split()), sep="\t", flush=True)


def protocol(job):
    return ("SASL_" if job.mechanism else "") + ("SSL" if job.tls else "PLAINTEXT")


class LoggedRefusal(logging.Handler):
    """aiokafka only logs why a login has failed, and raises a general error. So does kafka-python, but it often sees the closed connection first."""

    error = None

    def emit(self, record):
        self.error = next((each for each in record.args or () if type(each).__name__.startswith("SaslAuthenticationFailed")), self.error)


def librdkafka_settings(job):
    settings = {"bootstrap.servers": job.address, "security.protocol": protocol(job), "ssl.ca.location": f"{job.certificates}/ca.pem"}
    if job.tls == "mutual":
        settings |= {"ssl.certificate.location": f"{job.certificates}/client.pem", "ssl.key.location": f"{job.certificates}/client.key"}
    if job.mechanism == "OAUTHBEARER":
        settings |= {"enable.sasl.oauthbearer.unsecure.jwt": "true", "sasl.oauthbearer.config": f"principal={job.user} scope={job.password}"}
    elif job.mechanism:
        settings |= {"sasl.username": job.user, "sasl.password": job.password}
    if job.mechanism:
        settings["sasl.mechanism"] = job.mechanism
    if job.action == "consume":
        settings |= {"group.id": job.group, "auto.offset.reset": "earliest", "fetch.wait.max.ms": "100"}
    return settings


def kcat(job):
    command = ["kcat", *(f"-X{key}={value}" for key, value in librdkafka_settings(job).items())]
    if job.action == "produce":
        command += ["-P", "-vvv", "-Xbatch.num.messages=1", "-Xmax.in.flight=1", "-t", job.topic]
        values, record = f"{job.value}\n" * job.count, r"% Message delivered .*\(offset (\d+)\)"
    else:
        command += ["-u", "-c", str(job.count), "-f", "read %s\n", "-G", job.group, job.topic]
        values, record = "", r"read (.*)"
    # With a pipe that is open but idle, kcat would not handle acknowledgements.
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        process.stdin.write(values)
        process.stdin.close()
        for line in process.stdout:
            if found := re.match(record, line):
                report("record", found[1])
            elif found := re.match(r"% ((ERROR|Delivery failed).*)", line):
                process.kill()
                raise RuntimeError(found[1])


def confluent_kafka(job):
    from confluent_kafka import Consumer, KafkaException, Producer

    def fail(error):
        if error:
            raise KafkaException(error)

    def delivered(error, message):
        fail(error)
        report("record", message.offset())

    settings = librdkafka_settings(job) | {"error_cb": lambda error: fail(error.name() in ("_AUTHENTICATION", "_SSL") and error)}
    if job.action == "produce":
        producer = Producer(settings)
        for _ in range(job.count):
            producer.produce(job.topic, job.value, on_delivery=delivered)
            while len(producer):
                producer.poll(0.1)
        return
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe([job.topic])
        for _ in range(job.count):
            message = consumer.poll()
            fail(message.error())
            report("record", message.value().decode())


def python_settings(job, token_provider):
    """kafka-python and aiokafka have the same names."""
    context = ssl.create_default_context(cafile=f"{job.certificates}/ca.pem")
    if job.tls == "mutual":
        context.load_cert_chain(f"{job.certificates}/client.both.pem")
    settings = {"bootstrap_servers": job.address, "security_protocol": protocol(job), "ssl_context": context}
    if job.mechanism:
        settings |= {"sasl_mechanism": job.mechanism, "sasl_plain_username": job.user, "sasl_plain_password": job.password,
                     "sasl_oauth_token_provider": token_provider}
    if job.action == "consume":
        settings |= {"group_id": job.group, "auto_offset_reset": "earliest", "enable_auto_commit": False, "fetch_max_wait_ms": 100}
    return settings


def kafka_python(job):
    from kafka import KafkaConsumer, KafkaProducer
    from kafka.net.sasl.oauth import AbstractTokenProvider

    class Provider(AbstractTokenProvider):
        def token(self):
            return job.token

    settings = python_settings(job, Provider()) | {"bootstrap_timeout_ms": job.login_seconds * 1000}
    if job.action == "produce":
        with closing(KafkaProducer(**settings)) as producer:
            for _ in range(job.count):
                report("record", producer.send(job.topic, job.value.encode()).get().offset)
        return
    with closing(KafkaConsumer(job.topic, **settings)) as consumer:
        for _ in range(job.count):
            report("record", next(consumer).value.decode())


def aiokafka(job):
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
    from aiokafka.abc import AbstractTokenProvider

    class Provider(AbstractTokenProvider):
        async def token(self):
            return job.token

    async def produce(settings):
        async with AIOKafkaProducer(**settings) as producer:
            for _ in range(job.count):
                report("record", (await producer.send_and_wait(job.topic, job.value.encode())).offset)

    async def consume(settings):
        async with AIOKafkaConsumer(job.topic, **settings) as consumer:
            for _ in range(job.count):
                report("record", (await consumer.getone()).value.decode())

    work = produce if job.action == "produce" else consume
    asyncio.run(asyncio.wait_for(work(python_settings(job, Provider())), job.login_seconds))


def main():
    run = {"kcat": kcat, "confluent-kafka": confluent_kafka, "kafka-python": kafka_python, "aiokafka": aiokafka}[sys.argv[1]]
    refusal = LoggedRefusal()
    logging.basicConfig()
    logging.getLogger("aiokafka").addHandler(refusal)
    for line in sys.stdin:
        refusal.error = None
        job = SimpleNamespace(**dict(zip(FIELDS, line.rstrip("\n").split("\t"))))
        job.count, job.login_seconds = int(job.count), int(job.login_seconds)
        try:
            run(job)
            report("done")
        except Exception as error:  # noqa: BLE001 - the error is the result
            cause = refusal.error or error
            report("error", cause if isinstance(cause, RuntimeError) else f"{type(cause).__name__}: {cause}")


main()
