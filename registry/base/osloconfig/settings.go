package osloconfig

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Name identifies a setting.
type Name struct{ Section, Option string }

// newName returns a name. The case of letters in section names does not matter, except for DEFAULT.
func newName(section, option string) Name {
	if section != "DEFAULT" {
		section = strings.ToLower(section)
	}
	return Name{section, option}
}

func (n Name) String() string { return "[" + n.Section + "] " + n.Option }

// Value is a setting in a file.
type Value struct {
	Name Name // the name in the file, which may be a former one
	Text string
	File string // "" for an environment variable
	Line int

	// Unresolved contains the variables in Text that no file sets. The service uses defaults that are unknown here.
	Unresolved []string
}

// Settings contains the settings of one service.
type Settings struct {
	files []*file // the last one wins
	dirs  []string
	read  map[Name]bool
	work  int // text of variables in the value that is being resolved
}

// FindFiles returns a configuration file, and the folder of the same name if it exists: nova.conf and nova.conf.d.
func FindFiles(path string) (files, dirs []string) {
	if dir := strings.TrimSuffix(path, ".conf") + ".conf.d"; exists(dir) {
		dirs = append(dirs, dir)
	}
	return []string{path}, dirs
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// ListFiles returns the *.conf files in the folders, in the order in which a service reads them.
func ListFiles(dirs []string) (files []string, err error) {
	for _, dir := range dirs {
		entries, err := os.ReadDir(dir) // sorted by name
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if strings.HasSuffix(e.Name(), ".conf") && !strings.HasPrefix(e.Name(), ".") {
				files = append(files, filepath.Join(dir, e.Name()))
			}
		}
	}
	return files, nil
}

// Read parses the files, and then all *.conf files in the folders. The last one with a setting wins.
func Read(files, dirs []string) (*Settings, error) {
	s := &Settings{read: map[Name]bool{}}
	more, err := ListFiles(dirs)
	if err != nil {
		return nil, err
	}
	for _, path := range slices.Concat(files, more) {
		path, err := filepath.Abs(path)
		if err != nil {
			return nil, err
		}
		f, err := parseFile(path)
		if err != nil {
			return nil, err
		}
		s.files = append(s.files, f)
		s.dirs = append(s.dirs, filepath.Dir(path))
	}
	slices.Reverse(s.dirs)
	for _, dir := range slices.Backward(dirs) {
		s.dirs = slices.Insert(s.dirs, 0, dir)
	}
	return s, nil
}

// Files returns the paths of all files that were read.
func (s *Settings) Files() (paths []string) {
	for _, f := range s.files {
		if !f.isEnvironment() {
			paths = append(paths, f.path)
		}
	}
	return paths
}

// FindFile returns the absolute path of a file in a setting, or fs.ErrNotExist. It can be relative to several folders.
func (s *Settings) FindFile(path string) (string, error) {
	if filepath.IsAbs(path) {
		if !exists(path) {
			return path, fmt.Errorf("%s: %w", path, fs.ErrNotExist)
		}
		return path, nil
	}
	for _, dir := range append(slices.Clone(s.dirs), "/etc/glance", "/etc") {
		if found := filepath.Join(dir, path); exists(found) {
			return found, nil
		}
	}
	return path, fmt.Errorf("%s: %w", path, fs.ErrNotExist)
}

// Section returns all settings of a section.
func (s *Settings) Section(section string) (values []Value) {
	var names []Name
	for _, f := range s.files {
		for _, n := range f.order {
			if n.Section == section && !slices.Contains(names, n) {
				names = append(names, n)
			}
		}
	}
	for _, n := range names {
		v, _ := s.Get(n.Section, n.Option)
		values = append(values, v)
	}
	return values
}

// Get returns a setting. former contains its former names.
func (s *Settings) Get(section, option string, former ...Name) (Value, bool) {
	names := s.markRead(section, option, former)
	for _, f := range slices.Backward(s.files) {
		for _, n := range f.validNames(names) {
			if all := f.values[n]; len(all) > 0 {
				return s.resolve(f, n, all[len(all)-1], nil), true
			}
		}
	}
	return Value{}, false
}

// GetAll returns the values of a setting that can occur several times, from all files.
func (s *Settings) GetAll(section, option string, former ...Name) (values []Value) {
	names := s.markRead(section, option, former)
	for _, f := range slices.Backward(s.files) {
		for _, n := range f.validNames(names) { // the library returns the values of former names first
			var here []Value
			for _, a := range f.values[n] {
				here = append(here, s.resolve(f, n, a, nil))
			}
			values = append(here, values...)
		}
		if f.isEnvironment() && len(values) > 0 {
			break
		}
	}
	return values
}

// InEachFile returns the value that each file, and the environment, has for a setting. The setting stays unread.
func (s *Settings) InEachFile(section, option string) (values []Value) {
	n := newName(section, option)
	for _, f := range s.files {
		if all := f.values[n]; len(all) > 0 {
			values = append(values, s.resolve(f, n, all[len(all)-1], nil))
		}
	}
	return values
}

// Difference is a setting with two values. A file is "" if no file has the setting.
type Difference struct {
	Name            Name
	File, OtherFile string
}

// Compare returns the settings that have another value in other. The settings stay unread.
func (s *Settings) Compare(other *Settings) (all []Difference) {
	last := func(s *Settings, n Name) (Value, bool) {
		if values := s.InEachFile(n.Section, n.Option); len(values) > 0 {
			return values[len(values)-1], true
		}
		return Value{}, false
	}
	seen := map[Name]bool{}
	for _, f := range slices.Concat(s.files, other.files) {
		for _, n := range f.order {
			a, hasA := last(s, n)
			if b, hasB := last(other, n); !seen[n] && (hasA != hasB || a.Text != b.Text) {
				all = append(all, Difference{n, a.File, b.File})
			}
			seen[n] = true
		}
	}
	return all
}

func (s *Settings) markRead(section, option string, former []Name) []Name {
	names := []Name{newName(section, option)}
	for _, n := range former {
		names = append(names, newName(n.Section, n.Option))
	}
	for _, n := range names {
		s.read[n] = true
	}
	return names
}

// Unread returns the settings that Get and GetAll have not returned, in the order of the files.
func (s *Settings) Unread() (values []Value) {
	seen := map[Name]bool{}
	for _, f := range s.files {
		for _, n := range f.order {
			if !s.read[n] && !seen[n] {
				seen[n] = true
				values = append(values, Value{Name: n, File: f.path, Line: f.values[n][0].line})
			}
		}
	}
	return values
}

// errSyntax is the error for values of the wrong type. It does not contain the value.
var errSyntax = errors.New("the value is invalid")

// Bool returns the value of a boolean setting.
func (v Value) Bool() (bool, error) {
	switch strings.ToLower(v.Text) {
	case "true", "1", "on", "yes":
		return true, nil
	case "false", "0", "off", "no":
		return false, nil
	}
	return false, errSyntax
}

// Int returns the value of a numeric setting.
func (v Value) Int() (int64, error) {
	n, err := strconv.ParseInt(strings.TrimSpace(v.Text), 10, 64)
	if err != nil {
		return 0, errSyntax // the error of strconv contains the value
	}
	return n, nil
}

// List returns the elements of a list: a,b or [a, "b"].
func (v Value) List() []string {
	text := strings.TrimRight(strings.TrimSpace(v.Text), ",")
	if strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") {
		text = text[1 : len(text)-1]
	}
	if strings.TrimSpace(text) == "" {
		return nil
	}
	list := strings.Split(text, ",")
	for i, e := range list {
		e = strings.TrimSpace(e)
		if len(e) > 1 && (e[0] == '"' || e[0] == '\'') && e[0] == e[len(e)-1] {
			e = e[1 : len(e)-1]
		}
		list[i] = e
	}
	return list
}

// Pair is an element of a dictionary.
type Pair struct{ Key, Value string }

// Pairs returns the elements of a dictionary, key:value,key:value, in their order.
func (v Value) Pairs() (pairs []Pair, err error) {
	text := strings.TrimSpace(v.Text)
	if strings.HasPrefix(text, "{") && strings.HasSuffix(text, "}") {
		text = text[1 : len(text)-1]
	}
	if text == "" {
		return nil, nil
	}
	key := "" // beginning of a key that contains a comma
	for part := range strings.SplitSeq(text, ",") {
		k, value, ok := strings.Cut(part, ":")
		if !ok {
			key += part + ","
			continue
		}
		if k = strings.TrimSpace(key + k); k == "" {
			return nil, errSyntax
		}
		pairs, key = append(pairs, Pair{k, strings.TrimSpace(value)}), ""
	}
	if key != "" {
		return nil, errSyntax
	}
	return pairs, nil
}
