package odradek.test;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.LinkOption;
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
    private static final Path TEST_DIRECTORY = Path.of("").toAbsolutePath();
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

    /**
     * Returns the nearest file with a command, up to the root of the repository, or null. A project without
     * {@code .git} has no such root, so the search can reach a shared folder. A file that another user has put there is
     * ignored.
     */
    private static Path findCommandFile() {
        for (Path folder = TEST_DIRECTORY; folder != null; folder = folder.getParent()) {
            Path file = folder.resolve(COMMAND_FILE);
            if (Files.exists(file)) {
                if (hasTrustedOwner(file) || isInTrustedRepository(folder)) {
                    return file;
                }
                System.err.println(
                    "odradek: ignoring " + file + ", which belongs to another user. To use it, make it your own.");
            }
            if (Files.exists(folder.resolve(".git"))) {
                break;
            }
        }
        return null;
    }

    /** Whether this folder, or one above it, has a {@code .git} with a trusted owner. */
    private static boolean isInTrustedRepository(Path folder) {
        return folder != null && (hasTrustedOwner(folder.resolve(".git")) || isInTrustedRepository(folder.getParent()));
    }

    /**
     * Whether a file belongs to the owner of the test's directory, to this user, or to root. For a symbolic link, that
     * must hold for both the link and its target.
     */
    private static boolean hasTrustedOwner(Path file) {
        try {
            return isTrusted(ownerOf(file, LinkOption.NOFOLLOW_LINKS)) && isTrusted(ownerOf(file));
        } catch (IOException error) {
            return false;
        }
    }

    private static boolean isTrusted(int owner) throws IOException {
        return owner == 0 || owner == ownerOf(TEST_DIRECTORY) || owner == currentUser();
    }

    /** Returns the id of a file's owner, which is always 0 on Windows. */
    private static int ownerOf(Path file, LinkOption... options) throws IOException {
        boolean isUnix = file.getFileSystem().supportedFileAttributeViews().contains("unix");
        return isUnix ? (int) Files.getAttribute(file, "unix:uid", options) : 0;
    }

    /** Returns the id of this user, as the owner of a new file. In a container, the user may have no name. */
    private static int currentUser() throws IOException {
        Path file = Files.createTempFile("odradek", null);
        try {
            return ownerOf(file);
        } finally {
            Files.delete(file);
        }
    }

    /** Returns the words of the file, without their quotes. There is at least one. */
    private static List<String> readWords(Path file) {
        String text;
        try {
            if (Files.readString(file, StandardCharsets.ISO_8859_1).contains("\0")) {
                throw new IllegalStateException("odradek: " + file + " seems to be in UTF-16: save it as UTF-8");
            }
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
