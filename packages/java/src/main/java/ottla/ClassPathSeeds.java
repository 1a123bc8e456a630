package ottla;

import java.io.File;
import java.io.FileNotFoundException;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.JarURLConnection;
import java.net.URI;
import java.net.URL;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Collections;
import java.util.Comparator;
import java.util.Objects;
import java.util.function.Consumer;
import java.util.jar.JarEntry;
import java.util.jar.JarFile;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Gives one broker the seeds of the class path as folders. A reset reads its folder again, so close this only after the broker. */
final class ClassPathSeeds {
    private static final String PREFIX = "classpath:";
    /** Each seed has it. The folder's own name may be missing in a jar, or be that of a package, as "kafka" is. */
    private static final String TOPICS = "topics.txt";

    /** Has the copies from jars. Null without any. */
    private Path temporary;

    /** The path for the broker. Without {@code classpath:}, that is {@code seed} itself. */
    String folder(String seed) throws IOException {
        if (!seed.startsWith(PREFIX)) {
            return seed;
        }
        String resource = Arrays.stream(seed.substring(PREFIX.length()).split("[/\\\\]")).filter(part -> !part.isEmpty() && !part.equals("."))
                .map(part -> part + "/").collect(Collectors.joining()) + TOPICS;
        URL url = Objects.requireNonNullElse(Thread.currentThread().getContextClassLoader(), getClass().getClassLoader()).getResource(resource);
        if (url == null) {
            throw new FileNotFoundException("The seed " + seed + " was not found: the class path has no " + resource + ".");
        }
        try {
            if (url.getProtocol().equals("file")) {
                // Some class loaders leave blanks as they are.
                return new File(URI.create(url.toString().replace(" ", "%20"))).getParent();
            }
            if (url.openConnection() instanceof JarURLConnection jar) {
                return copy(jar).toString();
            }
            throw new IOException("it is neither in a directory nor in a jar");
        } catch (IOException | IllegalArgumentException error) {
            throw new IOException("Cannot read the seed " + seed + " at " + url + ": " + error.getMessage(), error);
        }
    }

    private Path copy(JarURLConnection topics) throws IOException {
        if (temporary == null) {
            temporary = Files.createTempDirectory("ottla-seed").toAbsolutePath().normalize();
        }
        Path folder = Files.createTempDirectory(temporary, null);
        String prefix = topics.getEntryName().substring(0, topics.getEntryName().length() - TOPICS.length());
        // Others may be reading the cached jar, so that one must not be closed.
        topics.setUseCaches(false);
        try (JarFile jar = topics.getJarFile()) {
            for (JarEntry entry : Collections.list(jar.entries())) {
                if (entry.isDirectory() || !entry.getName().startsWith(prefix)) {
                    continue;
                }
                Path file = folder.resolve(entry.getName().substring(prefix.length())).normalize();
                if (!file.startsWith(folder)) {
                    throw new IOException("the entry " + entry.getName() + " leads out of the folder");
                }
                Files.createDirectories(file.getParent());
                try (InputStream in = jar.getInputStream(entry)) {
                    Files.copy(in, file);
                }
            }
        }
        // For a broker that ends with the JVM, which deletes in the reverse order.
        forEachCopy(Comparator.naturalOrder(), File::deleteOnExit);
        return folder;
    }

    void close() {
        if (temporary != null) {
            forEachCopy(Comparator.reverseOrder(), File::delete);
        }
    }

    private void forEachCopy(Comparator<Path> order, Consumer<File> action) {
        try (Stream<Path> files = Files.walk(temporary)) {
            files.sorted(order).map(Path::toFile).forEach(action);
        } catch (IOException | UncheckedIOException _) {
            // They may be gone already, and this error would hide the test's own.
        }
    }
}
