package adopt

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"glimpse/registry/base/configparser"
	"glimpse/registry/base/osloconfig"
	"glimpse/registry/image"
)

// maxReferences ends the work on sections that refer to each other in a circle.
const maxReferences = 1000

// pasteLoader finds the filters and applications of one flavor, by the rules of PasteDeploy.
type pasteLoader struct {
	flavor     string
	parts      []pastePart
	references int
}

// pastePart is a filter or an application.
type pastePart struct {
	at            osloconfig.Name // for the report
	factory       string          // module:object
	isFilter      bool
	local, global pasteOptions
	err           error // the reason why the factory is unknown
}

type pasteOptions map[string]osloconfig.Value

// with returns a copy, in which the other options win.
func (o pasteOptions) with(other pasteOptions) pasteOptions {
	all := pasteOptions{}
	maps.Copy(all, o)
	maps.Copy(all, other)
	return all
}

// take removes an option and returns its text.
func (o pasteOptions) take(key string) string {
	defer delete(o, key)
	return o[key].Text
}

type pasteFile struct {
	*configparser.File
	path string
}

// reference is a part whose factory the loader still has to find.
type reference struct {
	pastePart
	file  pasteFile // has the next section
	first pasteFile // has the first section of a chain of "use", and the parts of a composite
}

// to returns the reference from a section to another part.
func (r reference) to(section, name string) reference {
	at := osloconfig.Name{Section: section, Option: name}
	return reference{at: at, global: r.global, file: r.file}
}

var (
	errNoSection = errors.New("the paste file has no such section")
	pasteURI     = regexp.MustCompile(`^(?i)(egg|call|config):([^#]*)#?(.*)$`)
	urlMap       = regexp.MustCompile(`^(glance\.api:root_app_factory$|paste\.urlmap:)`)

	appKinds = []string{"app", "application", "composite", "composit", "pipeline", "filter-app"}
	// The first of these keys that a section has names its factory.
	factoryKeys = strings.Fields(`use paste.filter_factory paste.filter_app_factory
		paste.app_factory paste.composite_factory paste.composit_factory`)
)

func (l *pasteLoader) fail(r reference, err error) {
	r.err = err
	l.parts = append(l.parts, r.pastePart)
}

// load follows the name of a section, or a URI.
func (l *pasteLoader) load(r reference, name string) {
	l.references++
	uri := pasteURI.FindStringSubmatch(name)
	switch {
	case l.references > maxReferences:
		l.fail(r, errors.New("the sections refer to each other too often"))
	case uri == nil:
		l.loadSection(r, name)
	case strings.EqualFold(uri[1], "call"):
		l.add(r, uri[2])
	case strings.EqualFold(uri[1], "egg"): // the known packages name their entry points after their modules
		l.add(r, strings.NewReplacer(".", "_", "-", "_").Replace(strings.ToLower(uri[2]))+"."+uri[3]+":")
	default:
		path := strings.TrimSpace(image.Unescape(uri[2]))
		if !filepath.IsAbs(path) {
			path = filepath.Join(filepath.Dir(r.file.path), path)
		}
		l.loadFile(r, path, cmp.Or(uri[3], "main"))
	}
}

func (l *pasteLoader) loadFile(r reference, path, name string) {
	defaults := map[string]string{}
	for key, v := range r.global {
		defaults[key] = v.Text
	}
	defaults["here"], defaults["__file__"], r.file.path = filepath.Dir(path), path, path
	text, err := os.ReadFile(path)
	if err == nil {
		r.file.File, err = configparser.Parse(string(text), defaults)
	}
	if err != nil {
		l.fail(r, fmt.Errorf("%s: %w", filepath.Base(path), err))
		return
	}
	r.global = l.readOptions(r.file, r.file.Defaults()).with(r.global)
	l.load(r, name)
}

func (l *pasteLoader) readOptions(f pasteFile, s *configparser.Section) pasteOptions {
	options := pasteOptions{}
	for _, key := range s.Names() {
		name := osloconfig.Name{Section: s.Name, Option: key}
		text, _, err := s.Get(key)
		if err != nil {
			l.parts = append(l.parts, pastePart{at: name, err: fmt.Errorf("%s: %w", filepath.Base(f.path), err)})
		}
		options[key] = osloconfig.Value{Name: name, Text: text, File: filepath.Base(f.path)}
	}
	return options
}

// find returns the section of a part, or nil. A filter and an application can have the same name.
func (f pasteFile) find(name string, isFilter bool) (found *configparser.Section) {
	for _, s := range f.Sections {
		switch kind, own, _ := strings.Cut(s.Name, ":"); {
		case strings.TrimSpace(own) != name:
		case !isFilter && slices.Contains(appKinds, kind):
			return s
		case kind == "filter":
			found = s
		}
	}
	return found
}

// splitOptions returns the options of a section, and the options that the parts behind the section inherit.
func (l *pasteLoader) splitOptions(r reference, s *configparser.Section) (local, global pasteOptions) {
	local, global = pasteOptions{}, maps.Clone(r.global)
	own := l.readOptions(r.file, s)
	for key, v := range own {
		if name, ok := strings.CutPrefix(key, "set "); ok {
			global[strings.TrimSpace(name)] = v
		} else if !strings.HasPrefix(key, "get ") && !r.file.Defaults().Has(key) { // in Paste, DEFAULT wins
			local[key] = v
		}
	}
	for key, v := range own {
		if name, ok := strings.CutPrefix(key, "get "); ok {
			v.Text = global[strings.ToLower(v.Text)].Text
			local[strings.TrimSpace(name)] = v
		}
	}
	delete(local, "require")
	return local, global
}

func (l *pasteLoader) loadSection(r reference, name string) {
	s := r.file.find(name, r.isFilter)
	if s == nil {
		l.fail(r, errNoSection)
		return
	}
	var local pasteOptions
	local, r.global = l.splitOptions(r, s)
	if filter := local.take("filter-with"); filter != "" {
		l.loadFilter(r, s.Name, filter)
	}
	switch kind, _, _ := strings.Cut(s.Name, ":"); kind {
	case "pipeline":
		l.loadPipeline(r, local["pipeline"])
		return
	case "filter-app":
		next := local.take("next")
		l.load(r.to(s.Name, next), next)
		r = r.to(s.Name, "")
		r.isFilter = true
	}
	key := factoryKeys[max(0, slices.IndexFunc(factoryKeys, func(key string) bool { return local[key].Text != "" }))]
	if r.first.File == nil {
		r.at, r.first = osloconfig.Name{Section: s.Name, Option: key}, r.file
	}
	factory := local.take(key)
	r.local = local.with(r.local)
	switch {
	case factory == "":
		l.fail(r, errors.New("the section names no factory"))
	case key == "use":
		l.load(r, factory)
	default:
		l.add(r, factory)
	}
}

func (l *pasteLoader) loadFilter(from reference, section, name string) {
	r := from.to(section, name)
	r.isFilter = true
	l.load(r, name)
}

func (l *pasteLoader) loadPipeline(from reference, pipeline osloconfig.Value) {
	names := strings.Fields(pipeline.Text)
	for i, name := range names {
		if i < len(names)-1 {
			l.loadFilter(from, pipeline.Name.Section, name)
		} else {
			l.load(from.to(pipeline.Name.Section, name), name)
		}
	}
}

// add records a part. A composite selects further parts by the URL or, since Glance 2024.1, by the flavor.
func (l *pasteLoader) add(r reference, factory string) {
	r.factory = strings.Join(strings.Fields(factory), "")
	l.parts = append(l.parts, r.pastePart)
	if r.isFilter {
		return
	}
	r.file = r.first
	for _, key := range slices.Sorted(maps.Keys(r.local)) {
		switch v := r.local[key]; {
		case urlMap.MatchString(r.factory) || strings.HasPrefix(key, "/"):
			l.load(r.to(v.Name.Section, v.Text), v.Text)
		case strings.EqualFold(key, l.flavor):
			l.loadPipeline(r, v)
		}
	}
}
