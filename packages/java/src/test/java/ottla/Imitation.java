package ottla;

import java.io.IOException;
import java.net.URISyntaxException;
import java.nio.file.Path;
import java.util.List;

/** A program in place of the broker: it logs a text so many times, prints a line unless that is empty, and ends with its input. */
final class Imitation {
    static final String JAVA = Path.of(System.getProperty("java.home"), "bin", "java").toString();

    private Imitation() {}

    static List<String> command(String logged, int times, String printed) throws IOException {
        try {
            Path classes = Path.of(Imitation.class.getProtectionDomain().getCodeSource().getLocation().toURI());
            return List.of(JAVA, "-cp", classes.toString(), Imitation.class.getName(), logged, String.valueOf(times), printed);
        } catch (URISyntaxException error) {
            throw new IOException(error);
        }
    }

    public static void main(String[] arguments) throws IOException {
        System.err.print(arguments[0].repeat(Integer.parseInt(arguments[1])));
        if (!arguments[2].isEmpty()) {
            System.out.println(arguments[2]);
        }
        System.in.read();
    }
}
