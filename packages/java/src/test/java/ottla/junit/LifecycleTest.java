package ottla.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.context.annotation.Configuration;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;
import ottla.Failures;

/** When the extension starts and stops its broker. */
class LifecycleTest {
    /** The mark of a topic has its id, so it differs between two brokers. */
    private static final List<String> MARKS = new ArrayList<>();

    @Test
    void theConstructorOfAPerClassTestCanUseTheBroker() {
        assertEquals(Map.of(), Failures.of(PerClass.class, Map.of()));
    }

    @Test
    void aFieldOfEachTestInstanceIsRefused() {
        String message = Failures.of(PerMethod.class, Map.of()).get("runs").get(0);
        assertTrue(message.contains("static field"), message);
    }

    @Test
    void anInheritedBrokerLivesAsLongAsSpringsContext() {
        for (Class<?> tests : List.of(Dirty.class, First.class, Second.class)) {
            assertEquals(Map.of(), Failures.of(tests, Map.of()));
        }
        assertNotEquals(MARKS.get(0), MARKS.get(1));
        assertEquals(MARKS.get(1), MARKS.get(2));
    }

    @TestInstance(TestInstance.Lifecycle.PER_CLASS)
    static class PerClass {
        @RegisterExtension
        static final OttlaExtension OTTLA = new OttlaExtension();

        final String servers = OTTLA.bootstrapServers();

        @Test
        void runs() {
            assertEquals(OTTLA.bootstrapServers(), servers);
        }
    }

    static class PerMethod {
        @RegisterExtension
        final OttlaExtension ottla = new OttlaExtension();

        @Test
        void runs() {}
    }

    @Configuration
    static class Application {}

    @SpringJUnitConfig(Application.class)
    abstract static class Base {
        @RegisterExtension
        static final OttlaExtension OTTLA = new OttlaExtension().withTopics("orders");

        @Value("${servers}")
        String servers;

        @DynamicPropertySource
        static void properties(DynamicPropertyRegistry registry) {
            // As an application's clients do, it keeps the address.
            String address = OTTLA.bootstrapServers();
            registry.add("servers", () -> address);
        }

        @Test
        void runs() {
            assertEquals(OTTLA.bootstrapServers(), servers);
            MARKS.add(OTTLA.mark("orders"));
        }
    }

    @DirtiesContext
    static class Dirty extends Base {}

    static class First extends Base {}

    static class Second extends Base {}
}
