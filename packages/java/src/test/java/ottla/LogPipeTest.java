package ottla;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class LogPipeTest {
    @Test
    void keepsTheEndOfALongLog() throws Exception {
        String written = "0123456".repeat(100_000);
        Process process = new ProcessBuilder(Imitation.command("0123456", 100_000, "")).start();
        Log log = new LogPipe(process);
        process.getOutputStream().close();
        process.waitFor();
        assertEquals(List.of(written.substring(written.length() - LogPipe.KEPT_BYTES)), log.linesFrom(0));
        assertEquals(List.of("456"), log.linesFrom(log.length() - 3));
    }
}
