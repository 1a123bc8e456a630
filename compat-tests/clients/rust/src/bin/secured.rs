//! The security columns of the Rust rows; the argument is the row. rig/security_columns.py describes the input and the output.

use std::fmt::Display;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use compat_clients::{Failure, Outcome};

#[derive(Clone, Copy)]
struct Job<'a> {
    produce: bool,
    address: &'a str,
    tls: &'a str,
    certificates: &'a str,
    mechanism: &'a str,
    user: &'a str,
    password: &'a str,
    token: &'a str,
    topic: &'a str,
    group: &'a str,
    count: usize,
    value: &'a str,
    login_timeout: Duration,
}

impl<'a> Job<'a> {
    fn parse(line: &'a str) -> Outcome<Self> {
        let mut fields = line.split('\t');
        let mut next = || fields.next().unwrap_or_default();
        Ok(Self {
            produce: next() == "produce",
            address: next(),
            tls: next(),
            certificates: next(),
            mechanism: next(),
            user: next(),
            password: next(),
            token: next(),
            topic: next(),
            group: next(),
            count: next().parse()?,
            value: next(),
            login_timeout: Duration::from_secs(next().parse()?),
        })
    }

    fn file(&self, name: &str) -> String {
        format!("{}/{name}", self.certificates)
    }
}

fn report(kind: &str, text: impl Display) {
    println!("{kind}\t{}", text.to_string().split_whitespace().collect::<Vec<_>>().join(" "));
}

/// Keeps the reason for a refused login, which librdkafka reports beside the results of calls.
#[derive(Clone, Default)]
struct Refusal(Arc<Mutex<Option<String>>>);

impl rdkafka::ClientContext for Refusal {
    fn error(&self, error: rdkafka::error::KafkaError, reason: &str) {
        if error.rdkafka_error_code() == Some(rdkafka::types::RDKafkaErrorCode::Authentication)
            && let Ok(mut first) = self.0.lock()
        {
            first.get_or_insert_with(|| reason.to_owned());
        }
    }
}

async fn with_rdkafka(job: Job<'_>) -> Outcome<()> {
    use rdkafka::consumer::{BaseConsumer, Consumer};
    use rdkafka::producer::{FutureProducer, FutureRecord};
    use rdkafka::{ClientConfig, Message};

    let mut config = ClientConfig::new();
    let sasl = if job.mechanism.is_empty() { "" } else { "SASL_" };
    let transport = if job.tls.is_empty() { "PLAINTEXT" } else { "SSL" };
    config.set("bootstrap.servers", job.address).set("ssl.ca.location", job.file("ca.pem"));
    config.set("security.protocol", format!("{sasl}{transport}"));
    if job.tls == "mutual" {
        config.set("ssl.certificate.location", job.file("client.pem"));
        config.set("ssl.key.location", job.file("client.key"));
    }
    if !job.mechanism.is_empty() {
        config.set("sasl.mechanism", job.mechanism);
        config.set("sasl.username", job.user).set("sasl.password", job.password);
        config.set("enable.sasl.oauthbearer.unsecure.jwt", "true");
        config.set(
            "sasl.oauthbearer.config",
            format!("principal={} scope={}", job.user, job.password),
        );
    }
    if job.produce {
        let refusal = Refusal::default();
        config.set("message.timeout.ms", job.login_timeout.as_millis().to_string());
        let producer: FutureProducer<Refusal> = config.create_with_context(refusal.clone())?;
        for _ in 0..job.count {
            let record = FutureRecord::<str, str>::to(job.topic).payload(job.value);
            match producer.send(record, Duration::ZERO).await {
                Ok(delivery) => report("record", delivery.offset),
                Err((error, _)) => {
                    return Err(refusal.0.lock()?.take().unwrap_or(error.to_string()).into());
                }
            }
        }
        return Ok(());
    }
    config.set("group.id", job.group).set("auto.offset.reset", "earliest");
    let consumer: BaseConsumer = config.create()?;
    consumer.subscribe(&[job.topic])?;
    for message in consumer.iter().take(job.count) {
        report("record", String::from_utf8_lossy(message?.payload().unwrap_or_default()));
    }
    Ok(())
}

fn rustls_config(job: Job<'_>) -> Outcome<rustls::ClientConfig> {
    use rustls::pki_types::pem::PemObject;

    let mut roots = rustls::RootCertStore::empty();
    roots.add(PemObject::from_pem_file(job.file("ca.pem"))?)?;
    let builder = rustls::ClientConfig::builder().with_root_certificates(roots);
    if job.tls != "mutual" {
        return Ok(builder.with_no_client_auth());
    }
    let chain = vec![PemObject::from_pem_file(job.file("client.pem"))?];
    Ok(builder.with_client_auth_cert(chain, PemObject::from_pem_file(job.file("client.key"))?)?)
}

async fn with_rskafka(job: Job<'_>) -> Outcome<()> {
    use rskafka::client::partition::{Compression, UnknownTopicHandling};
    use rskafka::client::{ClientBuilder, Credentials, OauthBearerCredentials, SaslConfig};

    let backoff =
        rskafka::BackoffConfig { deadline: Some(job.login_timeout), ..Default::default() };
    let mut builder = ClientBuilder::new(vec![job.address.to_owned()]).backoff_config(backoff);
    if !job.tls.is_empty() {
        builder = builder.tls_config(Arc::new(rustls_config(job)?));
    }
    let (credentials, token) =
        (Credentials::new(job.user.into(), job.password.into()), job.token.to_owned());
    builder = match job.mechanism {
        "PLAIN" => builder.sasl_config(SaslConfig::Plain(credentials)),
        "SCRAM-SHA-256" => builder.sasl_config(SaslConfig::ScramSha256(credentials)),
        "SCRAM-SHA-512" => builder.sasl_config(SaslConfig::ScramSha512(credentials)),
        "OAUTHBEARER" => builder.sasl_config(SaslConfig::Oauthbearer(OauthBearerCredentials {
            callback: Arc::new(move || Box::pin(std::future::ready(Ok(token.clone())))),
            authz_id: None,
            bearer_kvs: Vec::new(),
        })),
        _ => builder,
    };
    let client = builder.build().await?;
    let partition = client.partition_client(job.topic, 0, UnknownTopicHandling::Error).await?;
    let mut done = 0;
    while done < job.count {
        if job.produce {
            let (value, timestamp) = (
                Some(job.value.into()),
                chrono::DateTime::from_timestamp_millis(compat_clients::now()),
            );
            let record = rskafka::record::Record {
                key: None,
                value,
                headers: Default::default(),
                timestamp: timestamp.unwrap_or_default(),
            };
            report("record", partition.produce(vec![record], Compression::NoCompression).await?[0]);
            done += 1;
        } else {
            for each in partition.fetch_records(done.try_into()?, 1..1_000_000, 100).await?.0 {
                report("record", String::from_utf8_lossy(&each.record.value.unwrap_or_default()));
                done += 1;
            }
        }
    }
    Ok(())
}

async fn with_krafka(job: Job<'_>) -> Outcome<()> {
    use krafka::auth::{AuthConfig, TlsConfig};
    use krafka::consumer::AutoOffsetReset;

    let security = match job.mechanism {
        "PLAIN" => AuthConfig::sasl_plain(job.user, job.password),
        "SCRAM-SHA-256" => AuthConfig::sasl_scram_sha256(job.user, job.password),
        "SCRAM-SHA-512" => AuthConfig::sasl_scram_sha512(job.user, job.password),
        "OAUTHBEARER" => AuthConfig::sasl_oauthbearer(job.token),
        _ => AuthConfig::plaintext(),
    };
    let tls = TlsConfig::new().with_ca_cert(job.file("ca.pem"));
    let security = match job.tls {
        "server" => security.with_tls(tls),
        "mutual" => {
            security.with_tls(tls.with_client_cert(job.file("client.pem"), job.file("client.key")))
        }
        _ => security,
    };
    let kafka = krafka::Kafka::builder(job.address).security(security).connect().await?;
    if job.produce {
        let producer = kafka.producer().build().await?;
        for _ in 0..job.count {
            let record = krafka::Record::new(job.topic, job.value.to_owned());
            report("record", producer.enqueue(record).await?.await?.offset);
        }
        return Ok(producer.close().await?);
    }
    let consumer =
        kafka.consumer(job.group).auto_offset_reset(AutoOffsetReset::Earliest).build().await?;
    consumer.subscribe(&[job.topic]).await?;
    let mut done = 0;
    while done < job.count {
        for record in consumer.poll(Duration::from_secs(1)).await? {
            report("record", record.value_str().unwrap_or_default());
            done += 1;
        }
    }
    Ok(consumer.close().await?)
}

async fn run(row: &str, line: &str) -> Outcome<()> {
    let job = Job::parse(line)?;
    match row {
        "rdkafka" => with_rdkafka(job).await,
        "rskafka" => with_rskafka(job).await,
        _ => with_krafka(job).await,
    }
}

#[tokio::main]
async fn main() {
    let row = std::env::args().nth(1).unwrap_or_default();
    for line in std::io::stdin().lines().map_while(Result::ok) {
        match run(&row, &line).await {
            Ok(()) => report("done", ""),
            Err(Failure::Skip(reason)) => report("skip", reason),
            Err(Failure::Wrong(reason)) => report("error", reason),
        }
    }
}
