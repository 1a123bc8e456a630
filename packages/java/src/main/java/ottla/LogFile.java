package ottla;

import java.io.IOException;
import java.io.RandomAccessFile;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.List;

/** The output of a process. The file is kept open, so it can still be read after it has been deleted. */
final class LogFile implements Log {
    private static final int MAX_READ_BYTES = 16 << 20;

    /** Not a channel, which the interrupt after a test's timeout would close. */
    private final RandomAccessFile file;

    LogFile(Path path) throws IOException {
        file = new RandomAccessFile(path.toFile(), "r");
    }

    @Override
    public synchronized long length() throws IOException {
        return file.length();
    }

    @Override
    public synchronized void close() {
        try {
            file.close();
        } catch (IOException _) {
            // Nothing was written, so nothing is lost.
        }
    }

    @Override
    public synchronized List<String> linesFrom(long position) throws IOException {
        long end = file.length();
        // A node's log becomes shorter when it is rotated.
        long start = position > end ? 0 : position;
        byte[] bytes = new byte[(int) Math.min(end - start, MAX_READ_BYTES)];
        file.seek(end - bytes.length);
        file.readFully(bytes);
        return new String(bytes, StandardCharsets.UTF_8).lines().toList();
    }
}
