// The security columns of the Java rows, for all versions of the client. rig/security_columns.py describes the input and the output.

import java.io.*;
import java.time.Duration;
import java.util.*;
import javax.security.auth.Subject;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.NameCallback;
import javax.security.auth.callback.PasswordCallback;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.*;
import org.apache.kafka.common.serialization.*;

public class Secured {
    static final String STORE_PASSWORD = "store-secret";
    static final boolean BEFORE_2_0 = Secured.class.getResource("/org/apache/kafka/common/security/oauthbearer/OAuthBearerLoginModule.class") == null;
    static final boolean IS_2_0 = !BEFORE_2_0 && Secured.class.getResource("/org/apache/kafka/common/security/auth/SaslExtensions.class") == null;

    record Job(String action, String address, String tls, String certificates, String mechanism, String user, String password,
               String token, String topic, String group, int count, String value, int loginSeconds) {}

    public static void main(String[] arguments) {
        new BufferedReader(new InputStreamReader(System.in)).lines().map(line -> line.split("\t")).forEach(f ->
            System.out.println(run(new Job(f[0], f[1], f[2], f[3], f[4], f[5], f[6], f[7], f[8], f[9], Integer.parseInt(f[10]), f[11],
                                           Integer.parseInt(f[12])))));
    }

    static String run(Job job) {
        if (BEFORE_2_0 && job.mechanism.equals("OAUTHBEARER")) return "skip\tno OAUTHBEARER before 2.0";
        try {
            if (job.action.equals("produce")) produce(job); else consume(job);
            return "done";
        } catch (Throwable error) {
            // Whether an error is wrapped depends on the request that meets it first.
            while (error.getCause() != null) error = error.getCause();
            return "error\t" + error.getClass().getSimpleName() + ": " + String.valueOf(error.getMessage()).replace('\n', ' ');
        }
    }

    static Map<String, Object> settings(Job job) {
        Map<String, Object> settings = new HashMap<>();
        settings.put("bootstrap.servers", job.address);
        settings.put("security.protocol", (job.mechanism.isEmpty() ? "" : "SASL_") + (job.tls.isEmpty() ? "PLAINTEXT" : "SSL"));
        settings.put("ssl.truststore.location", job.certificates + "/ca.jks");
        settings.put("ssl.truststore.password", STORE_PASSWORD);
        if (job.tls.equals("mutual")) {
            settings.putAll(Map.of("ssl.keystore.location", job.certificates + "/client.jks", "ssl.keystore.password", STORE_PASSWORD));
        }
        if (!job.mechanism.isEmpty()) {
            String module = switch (job.mechanism) {
                case "PLAIN" -> "plain.PlainLoginModule required username=\"%s\" password=\"%s\";";
                case "OAUTHBEARER" -> "oauthbearer.OAuthBearerLoginModule required user=\"%s\" token=\"%3$s\";";
                default -> "scram.ScramLoginModule required username=\"%s\" password=\"%s\";";
            };
            settings.put("sasl.mechanism", job.mechanism);
            settings.put("sasl.jaas.config", "org.apache.kafka.common.security." + module.formatted(job.user, job.password, job.token));
            if (job.mechanism.equals("OAUTHBEARER")) settings.put("sasl.login.callback.handler.class", "Secured$TokenLogin");
            if (IS_2_0) settings.put("sasl.client.callback.handler.class", "Secured$Credentials");
        }
        return settings;
    }

    /** Logs in with a given token. The client's own maker of unsecured tokens needs Jackson, which is not among its dependencies. */
    public static class TokenLogin implements AuthenticateCallbackHandler {
        record Token(String value, String principalName, Set<String> scope, Long startTimeMs, long lifetimeMs) implements OAuthBearerToken {}

        Token token;

        public void configure(Map<String, ?> settings, String mechanism, List<AppConfigurationEntry> entries) {
            Map<String, ?> options = entries.get(0).getOptions();
            long now = System.currentTimeMillis();
            token = new Token((String) options.get("token"), (String) options.get("user"), Set.of(), now, now + 3_600_000);
        }

        public void handle(Callback[] callbacks) {
            if (callbacks[0] instanceof OAuthBearerTokenCallback callback) callback.token(token);
        }

        public void close() {}
    }

    /** Passes the login's credentials to SASL. The handlers of client 2.0 call Subject.getSubject, which throws since Java 24. */
    public static class Credentials implements AuthenticateCallbackHandler {
        public void configure(Map<String, ?> settings, String mechanism, List<AppConfigurationEntry> entries) {}

        public void handle(Callback[] callbacks) {
            Subject subject = Subject.current();
            for (Callback callback : callbacks) {
                switch (callback) {
                    case NameCallback name -> name.setName(subject.getPublicCredentials(String.class).iterator().next());
                    case PasswordCallback password -> password.setPassword(subject.getPrivateCredentials(String.class).iterator().next().toCharArray());
                    case OAuthBearerTokenCallback token -> token.token(subject.getPrivateCredentials(OAuthBearerToken.class).iterator().next());
                    default -> {} // SCRAM's extensions stay empty.
                }
            }
        }

        public void close() {}
    }

    static void produce(Job job) throws Exception {
        Map<String, Object> settings = settings(job);
        // With handshake version 0 a refused client only sees a closed connection, and tries again for this long.
        if (BEFORE_2_0) settings.put("max.block.ms", String.valueOf(job.loginSeconds * 1000));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int sent = 0; sent < job.count; sent++) {
                System.out.println("record\t" + producer.send(new ProducerRecord<>(job.topic, job.value)).get().offset());
            }
        }
    }

    static void consume(Job job) throws Exception {
        Map<String, Object> settings = settings(job);
        settings.putAll(Map.of("group.id", job.group, "auto.offset.reset", "earliest", "enable.auto.commit", "false", "fetch.max.wait.ms", "100"));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(job.topic));
            // No form of poll is in all versions.
            var poll = KafkaConsumer.class.getMethod("poll", BEFORE_2_0 ? long.class : Duration.class);
            for (int read = 0; read < job.count; ) {
                for (var record : (ConsumerRecords<?, ?>) poll.invoke(consumer, BEFORE_2_0 ? (Object) 1000L : Duration.ofSeconds(1))) {
                    System.out.println("record\t" + record.value());
                    read++;
                }
            }
        }
    }
}
