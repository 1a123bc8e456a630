package ottla.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.List;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.TestPropertySource;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;
import ottla.FaultException;
import ottla.Node;
import ottla.OttlaBroker;
import ottla.Rule;

@SpringJUnitConfig
@DirtiesContext
@TestPropertySource(properties = "spring.kafka.bootstrap-servers=overridden")
@EmbeddedOttla(nodes = 3, topics = "orders", settings = "num.partitions=2")
@DisabledOnOs(value = OS.WINDOWS, disabledReason = "Windows has no clusters")
class EmbeddedOttlaTest {
    static Rule ruleOfEarlierTest;

    @Autowired OttlaBroker cluster;
    @Value("${spring.kafka.bootstrap-servers}") String servers;

    @RepeatedTest(2)
    void failuresEndWithTheirTest() {
        assertEquals(cluster.bootstrapServers(), servers);
        assertEquals(List.of("running", "running", "running"), cluster.nodes().stream().map(Node::state).toList());
        if (ruleOfEarlierTest == null) {
            ruleOfEarlierTest = cluster.on("Produce").optional().disconnect();
            // The partition exists only with both the topic and the setting.
            cluster.killNode(cluster.moveLeader("orders", 1));
        } else {
            assertEquals(404, assertThrows(FaultException.class, ruleOfEarlierTest::hits).status());
        }
    }
}
