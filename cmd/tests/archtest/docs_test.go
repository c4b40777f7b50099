package archtest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../../.."

// pathInText matches a path of this repository in a document, such as `proxy/api/upload.go`.
var pathInText = regexp.MustCompile("`((?:cmd|proxy|cluster|cachestore|registry|backends|bench|docs)/[A-Za-z0-9_./-]*)`")

// documents returns the text of all documents by file name.
func documents(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, pattern := range []string{"*.md", "docs/*.md", "bench/*.md", "proxy/*.md"} {
		pages, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil {
			t.Fatal(err)
		}
		for _, page := range pages {
			text, err := os.ReadFile(page)
			if err != nil {
				t.Fatal(err)
			}
			all[page] = string(text)
		}
	}
	return all
}

func TestDocumentsNameExistingFiles(t *testing.T) {
	found := 0
	for page, text := range documents(t) {
		if filepath.Base(page) == "CHANGELOG.md" { // names files of earlier versions
			continue
		}
		for _, m := range pathInText.FindAllStringSubmatch(text, -1) {
			found++
			if _, err := os.Stat(filepath.Join(root, m[1])); err != nil {
				t.Errorf("%s names %s: %v", page, m[1], err)
			}
		}
	}
	if found < 10 {
		t.Errorf("only %d paths found in the documents", found)
	}
}

// pageInSource matches a page that a comment or a message names. Many of them reach operators.
var pageInSource = regexp.MustCompile(`docs/[a-z-]+\.md`)

func TestSourceNamesExistingPages(t *testing.T) {
	pages, found := documents(t), 0
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist): // another test has deleted it
			return nil
		case err != nil:
			return err
		case d.IsDir() && path != root && (d.Name() == "bin" || d.Name()[0] == '.'):
			return fs.SkipDir
		case d.IsDir() || !slices.Contains([]string{".go", ".yaml", ".service"}, filepath.Ext(path)):
			return nil
		}
		text, err := os.ReadFile(path)
		for _, name := range pageInSource.FindAllString(string(text), -1) {
			found++
			if _, ok := pages[filepath.Join(root, name)]; !ok {
				t.Errorf("%s names %s, which does not exist", path, name)
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	if err != nil || found < 10 {
		t.Errorf("found %d names of pages, %v", found, err)
	}
}

var (
	linkInText   = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	codeInText   = regexp.MustCompile("(?s)```.*?```")
	headingLine  = regexp.MustCompile(`(?m)^#+ (.+)$`)
	notInAnchors = regexp.MustCompile(`[^\w\- ]`)
)

// hasAnchor reports whether a page has a heading with the anchor that GitHub makes from it.
func hasAnchor(page, anchor string) bool {
	for _, m := range headingLine.FindAllStringSubmatch(codeInText.ReplaceAllString(page, ""), -1) {
		if strings.ReplaceAll(notInAnchors.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}

func TestLinksBetweenDocumentsWork(t *testing.T) {
	pages := documents(t)
	for page, text := range pages {
		for _, m := range linkInText.FindAllStringSubmatch(text, -1) {
			path, anchor, _ := strings.Cut(m[1], "#")
			if strings.Contains(path, ":") {
				continue // an address
			}
			target := page
			if path != "" {
				target = filepath.Join(filepath.Dir(page), path)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: the link %s leads nowhere", page, m[1])
			} else if anchor != "" && !hasAnchor(pages[target], anchor) {
				t.Errorf("%s: %s has no heading for #%s", page, target, anchor)
			}
		}
	}
}

func TestIndexListsAllDocuments(t *testing.T) {
	pages := documents(t)
	index := pages[filepath.Join(root, "docs/README.md")]
	for page := range pages {
		if name := filepath.Base(page); filepath.Base(filepath.Dir(page)) == "docs" && name != "README.md" && !strings.Contains(index, "("+name+")") {
			t.Errorf("docs/README.md does not list %s", name)
		}
	}
}
