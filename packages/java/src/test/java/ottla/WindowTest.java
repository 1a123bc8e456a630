package ottla;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.grack.nanojson.JsonWriter;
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
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Three imitated nodes that have no reports: two that send the same hints, and one that does not respond. */
@Timeout(120)
class WindowTest {
    private static final String TIME = "[2026-12-29 14:50:56,831] ";
    private static final String RESPONSE = """
            {"enabled":true,"later":1,"hints":[{"kind":"k","time_ms":7,"text":"hint"}],"refusals":[{"time_ms":1,"count":2,"text":"no"}]}""";

    private final List<String> calls = new CopyOnWriteArrayList<>();
    @TempDir Path directory;
    private HttpServer server;
    private BrokerProcess process;

    @Test
    void hasEachHintOnce() throws IOException {
        TestWindow window = start(RESPONSE, "");
        long before = System.currentTimeMillis();
        window.begin();
        assertEquals(List.of(new Hint("k", Instant.ofEpochMilli(7), "hint")), window.hints());
        assertTrue(Long.parseLong(calls.get(0).replace("Bearer t /hints?since=", "")) >= before, calls::toString);
    }

    @Test
    void withoutAReportShowsTheLogsSinceItsStart() throws IOException {
        TestWindow window = start(RESPONSE, "earlier");
        log(1, TIME + "ERROR earlier (a)");
        window.begin();
        log(1, TIME + "INFO i (a)");
        log(3, "any words");
        List<String> report = window.report().lines().toList();
        assertTrue(report.get(0).matches("The broker has sent no report: .*404.*"), report::toString);
        assertEquals(List.of("  Node 1: " + TIME + "INFO i (a)", "  Node 3: any words"), report.subList(1, report.size()));
    }

    @Test
    void showsOnlyTheEndOfLongLogs() throws IOException {
        String lines = "line\n".repeat(60) + "last";
        TestWindow window = start(RESPONSE, lines);
        for (int node = 1; node <= 3; node++) {
            log(node, lines);
        }
        String report = window.report();
        assertTrue(report.lines().count() <= 50, report);
        assertEquals(4, report.lines().filter(line -> line.endsWith("last")).count(), report);
    }

    @Test
    void hintsThatAreOffAreNotMistakenForNone() throws IOException {
        assertThrows(IllegalStateException.class, start("{\"enabled\":false}", "")::hints);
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
        process = BrokerProcess.start(Imitation.command(errors, 1, ready), Duration.ofSeconds(60));
        // On Windows, a thread reads them.
        while (!String.join("\n", process.errors().linesFrom(0)).endsWith(errors)) {
            assertTrue(!process.hasEnded(10) && !Thread.interrupted());
        }
        return new TestWindow(process, "Bearer t");
    }

    private String node(int id, String http) throws IOException {
        Path log = Files.createFile(directory.resolve(id + ".log"));
        return JsonWriter.string(Map.of("id", id, "http", http, "log", log.toString()));
    }

    private void log(int node, String... lines) throws IOException {
        Files.write(directory.resolve(node + ".log"), List.of(lines), StandardOpenOption.APPEND);
    }
}
