package testenv

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// docBlock matches a code block of the documentation that tests use. The groups are its
// name, language and text.
var docBlock = regexp.MustCompile("(?s)<!-- test: (\\w+) -->\n *```(\\w+)\n(.*?)```")

// DocBlocks returns the code blocks of README.md and docs/ that are marked for tests and
// have the given language. The key is the name of the block.
func DocBlocks(t testing.TB, language string) map[string]string {
	t.Helper()
	root := projectRoot(t)
	pages, err := filepath.Glob(filepath.Join(root, "docs", "*.md"))
	check(t, err)
	blocks := map[string]string{}
	for _, page := range append(pages, filepath.Join(root, "README.md")) {
		b, err := os.ReadFile(page)
		check(t, err)
		for _, m := range docBlock.FindAllStringSubmatch(string(b), -1) {
			if m[2] == language {
				blocks[m[1]] = m[3]
			}
		}
	}
	return blocks
}

// projectRoot returns the root folder of the project.
func projectRoot(t testing.TB) string {
	t.Helper()
	return filepath.Dir(strings.TrimSpace(Run(t, nil, "go", "env", "GOMOD")))
}

// NewProjectFolder returns a folder in which the commands of the documentation work. It
// contains bin/glimpse and copies of the files that the commands use.
func NewProjectFolder(t testing.TB) (dir string) {
	t.Helper()
	dir = t.TempDir()
	check(t, os.Mkdir(filepath.Join(dir, "bin"), 0o755))
	check(t, os.Symlink(Binary(t), filepath.Join(dir, "bin", "glimpse")))
	for _, f := range []string{"README.md", "glimpse.example.yaml"} {
		b, err := os.ReadFile(filepath.Join(projectRoot(t), f))
		check(t, err)
		writeFile(t, filepath.Join(dir, f), string(b))
	}
	return dir
}

// RunShell runs shell commands in dir and returns their output. The test fails if a command
// fails or after Limit.
func RunShell(t testing.TB, dir, commands string) string {
	t.Helper()
	Need(t, "bash")
	ctx, cancel := context.WithTimeout(t.Context(), Limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", commands)
	cmd.WaitDelay = time.Second // background processes of the commands keep the output open
	cmd.Dir = dir
	cmd.Env = append(Environ(), "PATH=/usr/bin:"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("%v\n%s\n%s", err, commands, out)
	}
	return string(out)
}
