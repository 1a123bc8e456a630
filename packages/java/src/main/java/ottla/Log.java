package ottla;

import java.io.IOException;
import java.util.List;

/** The output of a process. Positions count its bytes. */
interface Log {
    /** Fails after {@link #close}. */
    long length() throws IOException;

    List<String> linesFrom(long position) throws IOException;

    void close();

    default List<String> lastLines(long position, int count) throws IOException {
        List<String> lines = linesFrom(position);
        return lines.subList(Math.max(0, lines.size() - count), lines.size());
    }
}
