package ottla;

import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.util.List;

/**
 * The end of a process's standard error, in memory. On Windows, Java cannot give a process a file that goes when the JVM is killed.
 *
 * <p>While a debugger holds the reading thread, the broker buffers its lines and goes on.
 */
final class LogPipe implements Log {
    static final int KEPT_BYTES = 256 << 10;
    private static final long LAST_OUTPUT_TIMEOUT_MS = 5000;

    /** The thread keeps it reachable. Otherwise the garbage collector could close its input, which stops a broker. */
    private final Process process;
    private final Thread reader = new Thread(this::readAll, "ottla-log");
    private final byte[] ring = new byte[KEPT_BYTES];
    private long length;
    private boolean isClosed;

    LogPipe(Process process) {
        this.process = process;
        reader.setDaemon(true);
        reader.start();
    }

    @Override
    public synchronized long length() throws IOException {
        if (isClosed) {
            throw new IOException("The log is closed");
        }
        return length;
    }

    @Override
    public List<String> linesFrom(long position) {
        if (!process.isAlive()) {
            // The reason for its end can still be in the pipe.
            try {
                reader.join(LAST_OUTPUT_TIMEOUT_MS);
            } catch (InterruptedException error) {
                Thread.currentThread().interrupt();
            }
        }
        return new String(bytesFrom(position), StandardCharsets.UTF_8).lines().toList();
    }

    /** The thread ends with the process. */
    @Override
    public synchronized void close() {
        isClosed = true;
    }

    private synchronized byte[] bytesFrom(long position) {
        long start = Math.max(position, length - KEPT_BYTES);
        byte[] bytes = new byte[(int) (length - start)];
        for (int index = 0; index < bytes.length; index++) {
            bytes[index] = ring[Math.floorMod(start + index, KEPT_BYTES)];
        }
        return bytes;
    }

    private void readAll() {
        byte[] chunk = new byte[8192];
        try (InputStream in = process.getErrorStream()) {
            for (int count = in.read(chunk); count >= 0; count = in.read(chunk)) {
                append(chunk, count);
            }
        } catch (IOException _) {
            // A broken pipe is an end, too.
        }
    }

    private synchronized void append(byte[] chunk, int count) {
        for (int index = 0; index < count; index++) {
            ring[Math.floorMod(length + index, KEPT_BYTES)] = chunk[index];
        }
        length += count;
    }
}
