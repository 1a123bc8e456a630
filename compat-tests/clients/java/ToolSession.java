// Runs a script of Kafka's command line tools in one virtual machine, for comparison with others that have the same
// flags. Each line of the script is the name of a class, its arguments and, last, its standard input, with tabs between
// them; each is answered by a line of JSON-like text with what the tool printed. The script is a file, or - for the
// standard input. Names below org.apache.kafka.tools, without that prefix, are
// those of tools that get the broker's address as well. Tools that end their
// process in a way that cannot be caught have one of their own: their name begins with "+".

import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;
import org.apache.kafka.common.utils.internals.Exit;

public class ToolSession {
    public static void main(String[] arguments) throws Exception {
        // Tools have an output of their own while they run.
        PrintStream out = Operations.OUT;
        Tools.address = arguments[1];
        Exit.setExitProcedure((code, message) -> Tools.exited(code));
        Exit.setHaltProcedure((code, message) -> Tools.exited(code));
        BufferedReader script = arguments[0].equals("-") ? new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8))
            : Files.newBufferedReader(Path.of(arguments[0]));
        for (String line = script.readLine(); line != null; line = script.readLine()) {
            List<String> words = Arrays.asList(line.split("\t", -1));
            String input = words.get(words.size() - 1).replace("\\n", "\n");
            System.setIn(new ByteArrayInputStream(input.getBytes(StandardCharsets.UTF_8)));
            String printed = run(words.get(0), words.subList(1, words.size() - 1), input);
            out.println(printed.replace("\\", "\\\\").replace("\n", "\\n"));
            out.flush();
        }
        Runtime.getRuntime().halt(0);
    }

    private static String run(String name, List<String> arguments, String input) throws Exception {
        if (name.equals("pause")) {
            Thread.sleep(Long.parseLong(arguments.get(0)));
            return "";
        }
        if (name.startsWith("+")) return process(name.substring(1), arguments, input);
        return name.startsWith("org.") || name.startsWith("kafka.") ? Tools.run(name, arguments) : Tools.tool(name, arguments.toArray(new String[0]));
    }

    /** Runs the main method of a class in a process of its own; returns its output. */
    private static String process(String name, List<String> arguments, String input) throws Exception {
        List<String> command = new ArrayList<>(List.of(ProcessHandle.current().info().command().orElse("java"),
            "-Xshare:auto", "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"),
            "-Dlog4j2.configurationFile=" + System.getProperty("log4j2.configurationFile"), "-Dlevel=OFF", name));
        command.addAll(arguments);
        Process process = new ProcessBuilder(command).redirectErrorStream(true).start();
        try (OutputStream stream = process.getOutputStream()) {
            stream.write(input.getBytes(StandardCharsets.UTF_8));
        }
        String printed = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        int code = process.waitFor();
        return (code == 0 ? "" : "exit " + code + ": ") + Tools.normalised(printed) + "\n";
    }
}
