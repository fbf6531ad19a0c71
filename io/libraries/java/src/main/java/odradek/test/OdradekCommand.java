package odradek.test;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;

/**
 * The command that runs Odradek: the program in ODRADEK_EXECUTABLE, or else the command that the project pins in a
 * file, or else {@code odradek}.
 */
final class OdradekCommand {
    private static final String COMMAND_FILE = ".odradek-command";
    private static final Pattern WORD = Pattern.compile("(?:\"[^\"]*\"|'[^']*'|[^\\s\"']++)+");
    private static final Pattern QUOTED = Pattern.compile("\"([^\"]*)\"|'([^']*)'");
    private static final String HOW_TO_INSTALL = """
        In a clone of Odradek's repository, run:
            python3 -m venv .venv && . .venv/bin/activate && pip install '.[console]'
        Then run the tests from that shell, or set ODRADEK_EXECUTABLE to the absolute path of .venv/bin/odradek.
        Or put the command that runs Odradek into the file %s of your project.""".formatted(COMMAND_FILE);

    private OdradekCommand() {}

    /** Starts Odradek with these arguments, and with this JVM's standard error. Throws IllegalStateException. */
    static Process start(String... arguments) {
        String executable = System.getenv().getOrDefault("ODRADEK_EXECUTABLE", "");
        Path file = executable.isEmpty() ? findCommandFile() : null;
        List<String> words = new ArrayList<>();
        ProcessBuilder builder = new ProcessBuilder().redirectError(ProcessBuilder.Redirect.INHERIT);
        String advice = HOW_TO_INSTALL;
        if (file == null) {
            words.add(executable.isEmpty() ? "odradek" : executable);
        } else {
            words.addAll(readWords(file));
            advice = "Install " + words.get(0) + ", which " + file + " names, or set ODRADEK_EXECUTABLE.";
            if (words.get(0).contains("/")) {
                words.set(0, file.resolveSibling(words.get(0)).toString());
            }
            builder.directory(file.getParent().toFile());
        }
        words.addAll(List.of(arguments));
        try {
            return builder.command(words).start();
        } catch (IOException error) {
            throw new IllegalStateException("odradek cannot be started: " + error.getMessage() + "\n" + advice, error);
        }
    }

    /** Returns the nearest file with a command, up to the root of the repository, or null. */
    private static Path findCommandFile() {
        for (Path folder = Path.of("").toAbsolutePath(); folder != null; folder = folder.getParent()) {
            if (Files.exists(folder.resolve(COMMAND_FILE))) {
                return folder.resolve(COMMAND_FILE);
            }
            if (Files.exists(folder.resolve(".git"))) {
                break;
            }
        }
        return null;
    }

    /** Returns the words of the file, without their quotes. There is at least one. */
    private static List<String> readWords(Path file) {
        String text;
        try {
            text = Files.readString(file).replaceFirst("^\\uFEFF", "").replaceAll("(?m)^[ \\t]*#.*", "");
        } catch (IOException error) {
            throw new IllegalStateException("odradek: cannot read " + file + " as UTF-8: " + error, error);
        }
        if (text.isBlank() || !WORD.matcher(text).replaceAll("").isBlank()) {
            throw new IllegalStateException("odradek: " + file + " must have a command, in which each quote is closed");
        }
        return WORD.matcher(text).results().map(word -> QUOTED.matcher(word.group()).replaceAll("$1$2")).toList();
    }
}
