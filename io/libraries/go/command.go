package odradektest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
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

// findCommandFile returns the path of the nearest commandFile up to the root of the repository, or "".
func findCommandFile() string {
	for folder := firstDirectory; ; folder = filepath.Dir(folder) {
		if path := filepath.Join(folder, commandFile); exists(path) {
			return path
		}
		if exists(filepath.Join(folder, ".git")) || folder == filepath.Dir(folder) {
			return ""
		}
	}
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
