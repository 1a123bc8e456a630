package ottla;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;
import ottla.junit.OttlaExtension;
import ottla.spring.EmbeddedOttla;

@Timeout(120)
class LoginTest {
    private static final String USERS =
            "org.apache.kafka.common.security.plain.PlainLoginModule required username=admin password=\"se:cret\" user_admin=\"se:cret\";";
    private static final Map<String, String> SECURED = Map.of(
            "listeners", "SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
            "listener.security.protocol.map", "SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER",
            "sasl.mechanism.inter.broker.protocol", "PLAIN",
            "listener.name.sasl_plaintext.plain.sasl.jaas.config", USERS,
            "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config",
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=admin;",
            "super.users", "User:admin");

    @RegisterExtension
    static final OttlaExtension OTTLA = new OttlaExtension().withLogin("admin", "se:cret");

    static {
        SECURED.forEach(OTTLA::with);
    }

    @Test
    void aSuperUserAddsRulesAndReadsHints() {
        assertEquals(0, OTTLA.on("Produce").optional().disconnect().hits());
        assertEquals(List.of(), OTTLA.hints());
    }

    @Test
    void reportsAndWaitsUseTheLogin() {
        assertTrue(OTTLA.report().contains("No client has connected"), OTTLA::report);
        assertThrows(WaitTimeoutError.class, () -> OTTLA.awaitRecords("orders", 1, Duration.ZERO));
        try (var without = secured().start()) {
            assertTrue(without.report().startsWith("The broker has sent no report: The broker is secured"), without::report);
            assertEquals(401, assertThrows(FaultException.class, () -> without.awaitRecords("orders", 1)).status());
        }
    }

    @Test
    void aTokenLogsIn() {
        String token = encode("{\"alg\":\"none\"}") + "." + encode("{\"sub\":\"admin\",\"iat\":1,\"exp\":4000000000}") + ".";
        try (var broker = secured().withToken(token).start()) {
            assertEquals(0, broker.on("Produce").optional().disconnect().hits());
        }
    }

    @Test
    void refusalsNameTheCauseAndNoCredentials() {
        try (var without = secured().start(); var wrong = secured().withLogin("admin", "hunter2").start()) {
            assertTrue(assertThrows(FaultException.class, without.on("Produce")::disconnect).getMessage().contains("add the login"));
            var refusal = assertThrows(FaultException.class, wrong.on("Produce")::disconnect);
            assertEquals(List.of(401, "The broker has refused the login or token."), List.of(refusal.status(), refusal.getMessage()));
        }
        assertFalse(assertThrows(IllegalArgumentException.class, () -> secured().withToken("hunter2\n")).getMessage().contains("hunter2"));
    }

    @SpringJUnitConfig
    @EmbeddedOttla(login = "hunter2")
    static class Malformed {
        @Test
        void neverRuns() {
            throw new AssertionError();
        }
    }

    @Test
    void aContextThatFailsDoesNotShowTheLogin() {
        String message = Failures.of(Malformed.class, Map.of()).toString();
        assertTrue(message.contains("@EmbeddedOttla") && !message.contains("hunter2"), message);
    }

    private static OttlaBroker.Builder secured() {
        var builder = OttlaBroker.builder();
        SECURED.forEach(builder::with);
        return builder;
    }

    private static String encode(String json) {
        return Base64.getUrlEncoder().withoutPadding().encodeToString(json.getBytes(StandardCharsets.UTF_8));
    }
}
