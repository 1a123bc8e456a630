package ottla;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.zip.ZipEntry;
import java.util.zip.ZipOutputStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

@Timeout(120)
class ClassPathSeedsTest {
    private static final Map<String, String> FILES = Map.of("my seeds/kafka/topics.txt", "orders:3\n", "my seeds/kafka2/topics.txt", "other\n",
            "my seeds/kafka/records/orders.jsonl", "{\"value\":\"book\"}\n".repeat(2), "invalid/topics.txt", "orders:many\n",
            "escaping/topics.txt", "orders\n", "escaping/../../escaped.txt", "");

    @TempDir
    Path directory;

    /** A JVM of its own, whose temporary directory shows what is left. */
    public static void main(String[] arguments) throws Exception {
        File temporary = new File(System.getProperty("java.io.tmpdir"));
        try (var broker = OttlaBroker.builder().withSeed("classpath:/my seeds/kafka/").start()) {
            broker.reset();
            broker.awaitRecords("orders", 2);
            assertEquals(1, temporary.list((parent, name) -> name.startsWith("ottla-seed")).length);
        }
        Map.of("invalid", "topics.txt", "escaping", "escaped.txt leads out of the folder", "absent", "the class path has no absent/topics.txt")
                .forEach((seed, reason) -> {
                    String message = assertThrows(UncheckedIOException.class, OttlaBroker.builder().withSeed("classpath:" + seed)::start).getMessage();
                    assertTrue(message.contains(reason), message);
                });
        assertEquals(0, temporary.list((parent, name) -> name.startsWith("ottla-seed")).length);
        // Nobody closes this one.
        OttlaBroker.builder().with("ottla.seed.dir", "classpath:my seeds/kafka").start().awaitRecords("orders", 2);
    }

    @Test
    void aCopyFromAJarLastsAsLongAsItsBroker() throws Exception {
        Path temporary = Files.createDirectory(directory.resolve("tmp"));
        Process jvm = new ProcessBuilder(Path.of(System.getProperty("java.home"), "bin", "java").toString(), "-XX:TieredStopAtLevel=1",
                "-Djava.io.tmpdir=" + temporary, "-cp", System.getProperty("java.class.path") + File.pathSeparator + jar(), getClass().getName())
                .redirectErrorStream(true).start();
        String output = new String(jvm.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        assertEquals(0, jvm.waitFor(), output);
        assertEquals(List.of(), List.of(temporary.toFile().list()));
    }

    @Test
    void aCopyHasOnlyTheFilesOfItsFolder() throws Throwable {
        var seeds = new ClassPathSeeds();
        onClassPath(jar(), () -> {
            Path folder = Path.of(seeds.folder("classpath:./my seeds//kafka"));
            try (var files = Files.walk(folder)) {
                assertEquals(List.of(folder.resolve("records/orders.jsonl"), folder.resolve("topics.txt")), files.filter(Files::isRegularFile).sorted().toList());
            }
            seeds.close();
            assertFalse(Files.exists(folder.getParent()));
        });
    }

    @Test
    void aDirectoryIsUsedInPlaceAndStays() throws Throwable {
        // kafka-clients is earlier on the class path, and also has a folder of that name.
        Path folder = Files.createDirectories(directory.resolve("100% a+b/kafka"));
        Files.writeString(folder.resolve("topics.txt"), "orders\n");
        var seeds = new ClassPathSeeds();
        onClassPath(folder.getParent(), () -> assertEquals(folder.toString(), seeds.folder("classpath:/kafka")));
        seeds.close();
        assertTrue(Files.exists(folder.resolve("topics.txt")));
    }

    /** It has no entries for directories. */
    private Path jar() throws IOException {
        Path jar = directory.resolve("test data.jar");
        try (var zip = new ZipOutputStream(Files.newOutputStream(jar))) {
            for (var file : FILES.entrySet()) {
                zip.putNextEntry(new ZipEntry(file.getKey()));
                zip.write(file.getValue().getBytes(StandardCharsets.UTF_8));
            }
        }
        return jar;
    }

    private static void onClassPath(Path root, Executable test) throws Throwable {
        ClassLoader usual = Thread.currentThread().getContextClassLoader();
        try (var loader = new URLClassLoader(new URL[] {root.toUri().toURL()}, usual)) {
            Thread.currentThread().setContextClassLoader(loader);
            test.execute();
        } finally {
            Thread.currentThread().setContextClassLoader(usual);
        }
    }
}
