package odradektest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

const commandFile = ".odradek-command"

const howToInstall = `In a clone of Odradek's repository, run:
    python3 -m venv .venv && . .venv/bin/activate && pip install '.[console]'
Then run the tests from that shell, or set ODRADEK_EXECUTABLE to the absolute path of .venv/bin/odradek.
Or put the command that runs Odradek into the file ` + commandFile + ` of your project.`

var (
	commentPattern = regexp.MustCompile(`(?m)^[ \t]*#.*`)
	wordPattern    = regexp.MustCompile(`(?:"[^"]*"|'[^']*'|[^\s"'])+`)
	quotedPattern  = regexp.MustCompile(`"([^"]*)"|'([^']*)'`)
)

// firstDirectory is where the search for commandFile begins. A test may change the current directory later.
var firstDirectory, _ = os.Getwd()

// firstEnvironment is that of the pinned command, which may install Odradek for all later tests. So it must not get the
// temporary HOME of one test.
var firstEnvironment = os.Environ()

// odradekCommand returns the command that runs Odradek with these arguments: the program in ODRADEK_EXECUTABLE, or
// else the command that the project pins, or else odradek. The advice is for the case that it cannot be started.
func odradekCommand(arguments ...string) (command *exec.Cmd, advice string, err error) {
	if executable := os.Getenv("ODRADEK_EXECUTABLE"); executable != "" {
		return exec.Command(executable, arguments...), howToInstall, nil
	}
	path := findCommandFile()
	if path == "" {
		return exec.Command("odradek", arguments...), howToInstall, nil
	}
	words, err := readWords(path)
	if err != nil {
		return nil, "", err
	}
	program := words[0]
	if strings.Contains(program, "/") && !filepath.IsAbs(program) {
		program = filepath.Join(filepath.Dir(path), program)
	}
	command = exec.Command(program, append(words[1:], arguments...)...)
	command.Dir = filepath.Dir(path)
	command.Env = firstEnvironment
	return command, fmt.Sprintf("Install %s, which %s names, or set ODRADEK_EXECUTABLE.", words[0], path), nil
}

// findCommandFile returns the path of the nearest commandFile up to the root of the repository, or "". A project
// without .git has no such root, so the search can reach a shared folder. A file that another user has put there is
// ignored.
func findCommandFile() string {
	for folder := firstDirectory; ; folder = filepath.Dir(folder) {
		if path := filepath.Join(folder, commandFile); exists(path) {
			if hasTrustedOwner(path) || isInTrustedRepository(folder) {
				return path
			}
			fmt.Fprintf(os.Stderr, "odradek: ignoring %s, which belongs to another user. To use it, make it your own.\n", path)
		}
		if exists(filepath.Join(folder, ".git")) || folder == filepath.Dir(folder) {
			return ""
		}
	}
}

// isInTrustedRepository reports whether this folder, or one above it, has a .git with a trusted owner.
func isInTrustedRepository(folder string) bool {
	parent := filepath.Dir(folder)
	return hasTrustedOwner(filepath.Join(folder, ".git")) || (parent != folder && isInTrustedRepository(parent))
}

// hasTrustedOwner reports whether a file belongs to the owner of the test's directory, to this user, or to root. For a
// symbolic link, that must hold for both the link and its target.
func hasTrustedOwner(path string) bool {
	directory, directoryErr := os.Stat(firstDirectory)
	link, linkErr := os.Lstat(path)
	target, targetErr := os.Stat(path)
	if errors.Join(directoryErr, linkErr, targetErr) != nil {
		return false
	}
	trusted := []int{ownerOf(directory), os.Geteuid(), 0}
	return slices.Contains(trusted, ownerOf(link)) && slices.Contains(trusted, ownerOf(target))
}

// ownerOf returns the id of a file's owner, which is always 0 on Windows. It uses reflection because the type with that
// field does not compile there.
func ownerOf(file os.FileInfo) int {
	if uid := reflect.Indirect(reflect.ValueOf(file.Sys())).FieldByName("Uid"); uid.IsValid() {
		return int(uid.Uint())
	}
	return 0
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// readWords returns the words of a commandFile, without their quotes. There is at least one.
func readWords(path string) ([]string, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if slices.Contains(data, 0) {
		return nil, fmt.Errorf("%s seems to be in UTF-16: save it as UTF-8", path)
	}
	text := commentPattern.ReplaceAllString(strings.TrimPrefix(string(data), "\uFEFF"), "")
	words := wordPattern.FindAllString(text, -1)
	if len(words) == 0 || strings.TrimSpace(wordPattern.ReplaceAllString(text, "")) != "" {
		return nil, fmt.Errorf("%s must have a command, in which each quote is closed", path)
	}
	for index, word := range words {
		words[index] = quotedPattern.ReplaceAllString(word, "$1$2")
	}
	return words, nil
}
