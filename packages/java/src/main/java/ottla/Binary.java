package ottla;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.URL;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.LinkOption;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFileAttributes;
import java.nio.file.attribute.PosixFilePermission;
import java.nio.file.attribute.PosixFilePermissions;
import java.nio.file.attribute.UserPrincipal;
import java.util.Locale;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;

/** The program in a platform's jar, which has to be copied to a file before it can run. */
record Binary(URL content, String sha256, long size) {
    private static final Set<PosixFilePermission> OWNER_ONLY = PosixFilePermissions.fromString("rwx------");
    private static final Set<String> PACKAGED_PLATFORMS = Set.of("linux-x86_64", "linux-aarch64", "darwin-x86_64", "darwin-aarch64");
    /** Also for a JVM of 32 bits, and for arm64, where it runs by emulation. */
    private static final String WINDOWS_PLATFORM = "windows-x86_64";
    private static final String CACHE_VARIABLE = Windows.IS_CURRENT ? "LOCALAPPDATA" : "XDG_CACHE_HOME";
    private static final String EXTENSION = Windows.IS_CURRENT ? ".exe" : "";
    private static Path extracted;

    /** Why this computer has no binary; empty if it has one. */
    static Optional<String> whyMissing() {
        return whyMissing(platform(), !named().isEmpty());
    }

    static Optional<String> whyMissing(String platform, boolean isNamed) {
        if (isNamed || Binary.class.getResource(resource(platform) + ".properties") != null) {
            return Optional.empty();
        }
        if (platform.equals(WINDOWS_PLATFORM)) {
            return Optional.of("The class path has no ottla-binary-" + platform + ". Add it if this release has one, or set OTTLA_BINARY.");
        }
        if (PACKAGED_PLATFORMS.contains(platform)) {
            return Optional.of("The class path has no ottla-binary-" + platform + ". Add it, or set OTTLA_BINARY.");
        }
        return Optional.of("Ottla has no binary for " + platform + ". If you have built one, set OTTLA_BINARY.");
    }

    /** {@code OTTLA_BINARY}, or else the binary on the class path. */
    static synchronized String find() throws IOException {
        Optional<String> missing = whyMissing();
        if (missing.isPresent()) {
            throw new IOException(missing.get());
        }
        String named = named();
        if (!named.isEmpty()) {
            return named;
        }
        if (extracted == null || !Files.exists(extracted)) {
            extracted = onClassPath().extract(cache());
        }
        return extracted.toString();
    }

    /** The user's cache directory, or a relative path if there is none. */
    private static Path cache() {
        try {
            Path named = Path.of(System.getenv().getOrDefault(CACHE_VARIABLE, ""));
            return named.isAbsolute() ? named : Path.of(System.getProperty("user.home"), ".cache");
        } catch (InvalidPathException unusableName) {
            // In the locale C, Java can only name files in ASCII.
            return Path.of("");
        }
    }

    private static String named() {
        return System.getenv().getOrDefault("OTTLA_BINARY", "");
    }

    private static String platform() {
        if (Windows.IS_CURRENT) {
            return WINDOWS_PLATFORM;
        }
        String system = System.getProperty("os.name").toLowerCase(Locale.ROOT).replace("mac os x", "darwin");
        return system + "-" + System.getProperty("os.arch").replace("amd64", "x86_64");
    }

    private static String resource(String platform) {
        return "/META-INF/ottla/" + platform + "/ottla" + EXTENSION;
    }

    private static Binary onClassPath() throws IOException {
        String resource = resource(platform());
        try (InputStream in = Binary.class.getResourceAsStream(resource + ".properties")) {
            Properties about = new Properties();
            about.load(in);
            return new Binary(Binary.class.getResource(resource), about.getProperty("sha256"), Long.parseLong(about.getProperty("size")));
        }
    }

    /** Returns the copy in the cache, or one for this JVM alone if the cache is not writable or not private. */
    Path extract(Path cache) throws IOException {
        try {
            // In a container, a user without an account has the home "?".
            if (!cache.isAbsolute()) {
                throw new IOException("No home directory");
            }
            if (Windows.IS_CURRENT) {
                // The folders of a user's profile are private, and a new one inherits that.
                return copyTo(Files.createDirectories(cache.resolve("ottla")));
            }
            return copyTo(Files.createDirectories(cache.resolve("ottla"), PosixFilePermissions.asFileAttribute(OWNER_ONLY)));
        } catch (IOException unusableCache) {
            return temporaryCopy();
        }
    }

    /** Hardened systems mount the temporary directory with noexec, which leaves the working directory. */
    private Path temporaryCopy() throws IOException {
        var failure = new IOException("Found no directory in which Ottla's binary can run. Set " + CACHE_VARIABLE + " or OTTLA_BINARY.");
        for (String property : new String[] {"java.io.tmpdir", "user.dir"}) {
            try {
                Path directory = Files.createTempDirectory(Path.of(System.getProperty(property)), "ottla-binary");
                directory.toFile().deleteOnExit();
                fileIn(directory).toFile().deleteOnExit();
                return copyTo(directory);
            } catch (IOException | InvalidPathException error) {
                failure.addSuppressed(error);
            }
        }
        throw failure;
    }

    private Path fileIn(Path directory) {
        return directory.resolve("ottla-" + sha256 + EXTENSION);
    }

    private Path copyTo(Path directory) throws IOException {
        Path file = fileIn(directory);
        Path partial = Files.createTempFile(directory, "partial", null);
        try {
            if (!Windows.IS_CURRENT) {
                // Its owner is the current user, whom Java cannot name reliably in another way.
                requirePrivate(directory, Files.getOwner(partial));
            }
            if (!Files.isExecutable(file) || Files.size(file) != size) {
                // Into the same file: on Windows, the name of a deleted one can stay taken for a moment.
                try (InputStream in = content.openStream();
                        OutputStream out = Files.newOutputStream(partial)) {
                    in.transferTo(out);
                }
                publish(partial, file);
            }
            return file;
        } finally {
            // A virus scanner may hold it.
            if (!partial.toFile().delete()) {
                partial.toFile().deleteOnExit();
            }
        }
    }

    private static void requirePrivate(Path directory, UserPrincipal user) throws IOException {
        var attributes = Files.readAttributes(directory, PosixFileAttributes.class, LinkOption.NOFOLLOW_LINKS);
        if (!attributes.isDirectory() || !attributes.owner().equals(user) || !attributes.permissions().equals(OWNER_ONLY)) {
            throw new IOException("Other users could replace the files in " + directory);
        }
    }

    /** Other JVMs may do the same now. None of them sees half a file. */
    private static void publish(Path partial, Path file) throws IOException {
        if (Windows.IS_CURRENT) {
            Windows.publish(partial, file);
            return;
        }
        Files.setPosixFilePermissions(partial, OWNER_ONLY);
        if (!Files.isExecutable(partial)) {
            throw new IOException("Programs cannot run in " + file.getParent());
        }
        Files.move(partial, file, StandardCopyOption.ATOMIC_MOVE);
    }
}
