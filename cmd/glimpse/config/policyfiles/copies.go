package policyfiles

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/config"
)

// glimpse cluster join writes copies of the policy files below CONFIG.files/KEY. A Glance on the same machine keeps reading the
// originals, so the two services can end up with different rules.

// SourcesFile is beside these folders. It has the path of each original, by the path of its copy within CONFIG.files.
const SourcesFile = "sources.json"

// glanceFolder has the originals of a node that has joined without SourcesFile. Tests change it.
var glanceFolder = "/etc/glance"

var listPosition = regexp.MustCompile(`^\d+-`)

// Copy is a file or folder from an invitation.
type Copy struct{ Key, Path, Source string }

// Copies returns the copies that a configuration uses.
func Copies(c config.Config) (all []Copy) {
	add := func(key, path string) {
		folder, name := filepath.Dir(filepath.Dir(path)), filepath.Base(path)
		if !strings.HasSuffix(folder, ".files") || filepath.Base(filepath.Dir(path)) != key {
			return
		}
		usual := filepath.Join(glanceFolder, listPosition.ReplaceAllString(name, ""))
		all = append(all, Copy{key, path, cmp.Or(SourceOf(path), usual)})
	}
	add("auth.policy_file", c.Auth.PolicyFile)
	for _, dir := range c.Auth.PolicyDirs {
		add("auth.policy_dirs", dir)
	}
	add("auth.property_protection_file", c.Auth.PropertyProtectionFile)
	return all
}

// SourceOf returns the original of any file from an invitation. "": the file is no copy, or its original is not known.
func SourceOf(path string) string {
	var sources map[string]string
	if folder := filepath.Dir(filepath.Dir(path)); strings.HasSuffix(folder, ".files") {
		text, _ := os.ReadFile(filepath.Join(folder, SourcesFile))
		_ = json.Unmarshal(text, &sources) // a node works without them
	}
	return sources[filepath.Base(filepath.Dir(path))+"/"+filepath.Base(path)]
}

// Differs reports whether this machine has the original, with another content. The error says that it can't be compared.
func (c Copy) Differs() (bool, error) {
	original, err := readContents(c.Source)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	copied, copyErr := readContents(c.Path)
	if err != nil || copyErr != nil {
		return false, err // the check of the configuration names a missing copy
	}
	//mutate:replace cmd/glimpse/commands.TestJoinNamesCopiesOfPolicyAndDoctorComparesThem original, copied => original, append(copied[:0:0], original...)
	return !slices.Equal(original, copied), nil
}

// readContents returns the text of a file, or the texts in a folder in the order in which they apply.
func readContents(path string) (texts []string, err error) {
	info, err := os.Stat(path)
	files := []string{path}
	if err == nil && info.IsDir() {
		files, err = policyFiles(path)
	}
	for _, file := range files {
		text, readErr := os.ReadFile(file)
		texts, err = append(texts, string(text)), cmp.Or(err, readErr)
	}
	return texts, err
}
