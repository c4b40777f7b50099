package checksums

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/images/importing/fetch"
	"glimpse/registry/image"
)

// find returns the hash of the file. It asks the file's server only if the typed name leaves the entry open.
func (s search) find(ctx context.Context, text []byte, at place) (image.FileHash, error) {
	all, err := parseList(text)
	if err != nil {
		return "", err
	}
	name, typed := s.selectByTypedName(all, at.folder())
	if len(typed) == 0 && all.hasOneFile() {
		typed = all
	}
	//mutate:replace TestTypedNameWinsOverNamesOfServer len(typed) > 0 && !typed.isAmbiguous() => false
	if s.URL == "" || len(typed) > 0 && !typed.isAmbiguous() {
		return typed.hash(name)
	}
	answers, err := s.selectByServer(ctx, all, at.folder())
	if err != nil {
		_, open := typed.hash(name)
		return "", fmt.Errorf("%w. This machine can't ask the server for another name: %w", open, err)
	}
	if len(answers) == 0 {
		return typed.hash(name)
	}
	if len(typed) > 0 {
		answers = append(answers, typed)
	}
	agreed := answers[0]
	for _, other := range answers[1:] {
		//mutate:delete TestTypedNameWinsOverNamesOfServer
		agreed = agreed.filter(other.hasHashOf)
	}
	if len(agreed) == 0 {
		return "", imageapi.Errorf(imageapi.Usage, "the URL and its server name different files of the list of checksums: %s; "+
			"use the URL of one of them", slices.Concat(answers...).names())
	}
	hash, err := agreed.hash(name)
	//mutate:false TestTypedNameWinsOverNamesOfServer
	if err == nil {
		s.warnf("%q selects no single file of the list of checksums; the server has chosen %s, so the hash of that file applies",
			name, agreed.names())
	}
	return hash, err
}

// selectByTypedName returns the last part of the URL or the path, and the entries that the user has named.
func (s search) selectByTypedName(all entries, folder string) (name string, typed entries) {
	if u, err := url.Parse(s.URL); s.URL != "" && err == nil {
		return path.Base(u.Path), all.atURL(u, folder)
	}
	file, err := filepath.Abs(s.Path)
	if s.Path == "" || err != nil {
		return "", nil
	}
	if typed = all.at(file, folder); len(typed) == 0 {
		if target, err := filepath.EvalSymlinks(file); err == nil { // such as a link with the name latest
			typed = all.at(target, folder)
		}
	}
	return filepath.Base(file), typed
}

// selectByServer returns the entries for each name that the server gives the file: in a redirect, or in Content-Disposition.
// It sends GET, because signed URLs and scripts refuse HEAD.
func (s search) selectByServer(ctx context.Context, all entries, folder string) (answers []entries, err error) {
	f, err := s.web.Get(ctx, s.URL, fetch.Options{DetectsCut: true})
	if err != nil {
		return nil, err
	}
	f.Body.Close()
	for _, u := range f.Redirects {
		answers = append(answers, all.atURL(u, folder))
	}
	if len(slices.Concat(answers...).at(f.Name, "")) == 0 { // a redirect to the same name also tells the folder
		answers = append(answers, all.at(f.Name, ""))
	}
	return slices.DeleteFunc(answers, func(e entries) bool { return len(e) == 0 }), nil
}

// atURL looks for the name at the end of the path, then before a last part such as /download, and then in the query.
func (all entries) atURL(u *url.URL, folder string) (found entries) {
	file := strings.TrimRight(u.Path, "/")
	for _, name := range []string{file, path.Dir(file)} {
		if found = all.at(name, folder); len(found) > 0 {
			return found
		}
	}
	query := u.Query()
	for _, key := range slices.Sorted(maps.Keys(query)) {
		found = append(found, all.at(query.Get(key), "")...)
	}
	return found
}

// at returns the entries for the file with this path. folder is the folder of the list. Several entries can have the file's
// name. The best one is the entry that sha256sum would read. The second best is the longest entry that matches the end of the
// path. Otherwise the entry wins that shares the most folders with the path.
func (all entries) at(file, folder string) entries {
	if relative, ok := strings.CutPrefix(file, folder); ok && relative != "" {
		if found := all.filter(func(e entry) bool { return e.name == relative }); len(found) > 0 {
			return found
		}
	}
	if found := all.best(func(name string) int {
		if strings.HasSuffix("/"+file, "/"+name) || strings.HasSuffix("/"+file, "/"+strings.ReplaceAll(name, `\`, "/")) {
			return len(name)
		}
		return 0
	}); len(found) > 0 {
		return found
	}
	return all.best(func(name string) int { return countCommonParts(file, name) })
}

// best returns the entries whose name has the highest score, if that is more than 0.
func (all entries) best(score func(name string) int) entries {
	highest := 1
	for _, e := range all {
		highest = max(highest, score(e.name))
	}
	return all.filter(func(e entry) bool { return score(e.name) == highest })
}

// countCommonParts compares two paths from their ends. Lists from Windows have backslashes.
func countCommonParts(file, listed string) (n int) {
	a, b := strings.Split(file, "/"), strings.FieldsFunc(listed, func(r rune) bool { return r == '/' || r == '\\' })
	for n < min(len(a), len(b)) && a[len(a)-1-n] == b[len(b)-1-n] {
		n++
	}
	return n
}
