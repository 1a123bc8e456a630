package ottla;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The rules of a report, with three imitated nodes: two that respond alike, and one that does not respond. */
class WindowTest {
    private static final String TIME = "[2026-12-29 14:50:56,831] ";
    private static final String RESPONSE = """
            {"enabled":true,"later":1,"hints":[{"kind":"k","time_ms":7,"text":"hint"}],"refusals":[{"time_ms":1,"count":2,"text":"no"}]}""";

    private final List<String> calls = new CopyOnWriteArrayList<>();
    @TempDir Path directory;
    private HttpServer server;
    private BrokerProcess process;

    @Test
    void hasEachTextOnceAndTheHintsOfSilentNodes() throws IOException {
        TestWindow window = start(RESPONSE, "");
        log(1, TIME + "ERROR earlier (a)");
        long before = System.currentTimeMillis();
        window.begin();
        log(1, TIME + "INFO hint (hints)", TIME + "WARN w (a)", TIME + "INFO about a WARN (a)", "thread 'x' panicked at a.rs:1:1:", "boom");
        log(3, TIME + "INFO other (refusals)", TIME + "INFO i (a)");
        assertEquals(List.of("Hint: hint", "Refused: no (4 times)", "Node 3: " + TIME + "INFO other (refusals)", "Node 1: " + TIME + "WARN w (a)",
                "Node 1: thread 'x' panicked at a.rs:1:1:", "Node 1: boom"), window.report());
        assertEquals(List.of(new Hint("k", Instant.ofEpochMilli(7), "hint")), window.hints());
        assertTrue(Long.parseLong(calls.get(0).replace("Bearer t /hints?since=", "")) >= before, calls::toString);
    }

    @Test
    void beginsWithADeadNodeAndIsLimited() throws IOException {
        TestWindow window = start(RESPONSE, "node 3 has ended (signal: 9 (SIGKILL)); it can be started again");
        log(3, TIME + "INFO last (a)");
        log(1, (TIME + "WARN w (a)\n").repeat(60));
        List<String> report = window.report();
        assertEquals(List.of("Node 3 has died (signal: 9 (SIGKILL)). Its last lines:", "  " + TIME + "INFO last (a)", "Hint: hint"), report.subList(0, 3));
        assertEquals(List.of("(14 more lines are left out)"), report.subList(50, report.size()));
    }

    @Test
    void hintsThatAreOffAreNotMistakenForNone() throws IOException {
        TestWindow window = start("{\"enabled\":false}", TIME + "INFO logged (hints)");
        assertThrows(IllegalStateException.class, window::hints);
        assertEquals(List.of(TIME + "INFO logged (hints)"), window.report());
    }

    @AfterEach
    void stop() {
        process.stop();
        server.stop(0);
    }

    private TestWindow start(String response, String errors) throws IOException {
        server = HttpServer.create(new InetSocketAddress(InetAddress.getByName("127.0.0.1"), 0), 0);
        server.createContext("/hints", exchange -> {
            calls.add(exchange.getRequestHeaders().getFirst("Authorization") + " " + exchange.getRequestURI());
            exchange.sendResponseHeaders(200, 0);
            exchange.getResponseBody().write(response.getBytes(StandardCharsets.UTF_8));
            exchange.close();
        });
        server.start();
        String http = "127.0.0.1:" + server.getAddress().getPort();
        String ready = "{\"nodes\":[" + String.join(",", node(1, http), node(2, http), node(3, http + "/absent")) + "]}";
        process = BrokerProcess.start(List.of("sh", "-c", "echo \"$0\" >&2; echo \"$1\"; exec cat", errors, ready), Duration.ofSeconds(60));
        return new TestWindow(process, "Bearer t");
    }

    private String node(int id, String http) throws IOException {
        return "{\"id\":%d,\"http\":\"%s\",\"log\":\"%s\"}".formatted(id, http, Files.createFile(directory.resolve(id + ".log")));
    }

    private void log(int node, String... lines) throws IOException {
        Files.write(directory.resolve(node + ".log"), List.of(lines), StandardOpenOption.APPEND);
    }
}
