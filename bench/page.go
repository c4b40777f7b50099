package main

import (
	"bytes"
	"cmp"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/template"
)

//go:embed README.md.tmpl
var pageText string

var pageTemplate = template.Must(template.New("page").Funcs(template.FuncMap{
	"number": formatNumber, "singular": func(unit string) string { return strings.TrimSuffix(unit, "s") },
}).Parse(pageText))

// page is the input for the template of bench/README.md. The file results.json keeps it, so that a run of some workloads leaves
// the results of the others on the page.
type page struct {
	Programs    []program
	Results     results
	Met, Missed int            `json:"-"`
	Releases    releaseResults `json:"-"`
	// Files contains the names of the charts and configurations.
	Files map[string]bool `json:"-"`
}

// updatePage writes the page for developers, the charts, and the figures in the documents. dir is the folder of the manual.
// New results replace the former ones of the same workloads. missing contains the figures that have no result.
func updatePage(dir string, programs []program, fresh results) (missing []string, err error) {
	folder := filepath.Join(dir, "benchmarks")
	developers := filepath.Join(dir, "..", "bench")
	if err := errors.Join(os.MkdirAll(folder, 0o755), os.MkdirAll(developers, 0o755)); err != nil {
		return nil, err
	}
	var p page
	stored := filepath.Join(folder, "results.json")
	if err := errors.Join(readJSON(stored, &p), readJSON(filepath.Join(folder, releasesFile), &p.Releases)); err != nil {
		return nil, err
	}
	for _, found := range programs { // former results may name a program that this machine lacks
		if i := slices.IndexFunc(p.Programs, func(old program) bool { return old.Name == found.Name }); i >= 0 {
			p.Programs[i] = found
		} else {
			p.Programs = append(p.Programs, found)
		}
	}
	for _, r := range fresh {
		p.Results = append(slices.DeleteFunc(p.Results, func(old *workloadResult) bool { return old.Name == r.Name }), r)
	}
	p.Results = slices.DeleteFunc(p.Results, func(r *workloadResult) bool { return orderOf(r.Name) < 0 })
	slices.SortFunc(p.Results, func(a, b *workloadResult) int { return orderOf(a.Name) - orderOf(b.Name) })
	if err := writeJSON(stored, p); err != nil {
		return nil, err
	}
	missing, err = p.writeFiles(folder, fresh)
	if err != nil {
		return nil, err
	}
	p.Met, p.Missed = p.Results.countGoals()
	var b bytes.Buffer
	if err := pageTemplate.Execute(&b, &p); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(developers, "README.md"), b.Bytes(), 0o644); err != nil {
		return nil, err
	}
	inDocuments, err := updateFigures(p.figures(), filepath.Join(dir, ".."), dir)
	return append(missing, inDocuments...), err
}

// releasesFile keeps the comparisons with releases, beside results.json.
const releasesFile = "releases.json"

// storeReleaseResults replaces the stored comparisons that have the same workload and release.
// It removes the comparisons that measured another version, because they say nothing about this one.
func storeReleaseResults(dir string, fresh releaseResults) error {
	file := filepath.Join(dir, "benchmarks", releasesFile)
	var stored releaseResults
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), readJSON(file, &stored)); err != nil {
		return err
	}
	order := func(a, b *releaseResult) int {
		return cmp.Or(orderOf(a.Workload)-orderOf(b.Workload), strings.Compare(a.Release, b.Release))
	}
	all := slices.DeleteFunc(slices.Concat(fresh, stored), func(r *releaseResult) bool {
		return orderOf(r.Workload) < 0 || versionOf(r.Measured) != versionOf(fresh[0].Measured)
	})
	slices.SortStableFunc(all, order)
	return writeJSON(file, slices.CompactFunc(all, func(a, b *releaseResult) bool { return order(a, b) == 0 }))
}

// readJSON leaves v unchanged if the file does not exist.
func readJSON(file string, v any) error {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(text, v)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

// writeJSON replaces the file in one step, so that a full disk or a kill does not lose the results of earlier hours.
func writeJSON(file string, v any) error {
	text, err := json.MarshalIndent(v, "", " ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(file+".new", append(text, '\n'), 0o644); err != nil {
		return errors.Join(err, os.Remove(file+".new"))
	}
	return os.Rename(file+".new", file)
}

// writeFiles writes all charts and the configurations of the fresh results. It deletes the files that no page uses.
func (p *page) writeFiles(folder string, fresh results) (missing []string, err error) {
	files := map[string]string{}
	for _, r := range p.Results {
		if !slices.Contains(fresh, r) {
			files[r.Name+".txt"] = readText(filepath.Join(folder, r.Name+".txt"))
		}
		for _, c := range r.Configs {
			if strings.TrimSpace(c.Text) != "" {
				files[r.Name+".txt"] += c.Name + ": " + c.Text + "\n"
			}
		}
	}
	for _, c := range charts {
		svg, without, err := c.draw(p.figures())
		if err != nil {
			return nil, err
		}
		for _, figure := range without {
			missing = append(missing, c.File+": "+figure)
		}
		files[c.File] = svg
	}
	p.Files = map[string]bool{}
	for name, text := range files {
		if p.Files[name] = text != ""; p.Files[name] {
			if err := os.WriteFile(filepath.Join(folder, name), []byte(text), 0o644); err != nil {
				return nil, err
			}
		}
	}
	existing, err := os.ReadDir(folder)
	for _, f := range existing {
		if ext := filepath.Ext(f.Name()); (ext == ".txt" || ext == ".svg") && !p.Files[f.Name()] {
			err = errors.Join(err, os.Remove(filepath.Join(folder, f.Name())))
		}
	}
	return missing, err
}

// orderOf returns the position of a workload on the page, or -1 if it no longer exists.
func orderOf(name string) int {
	return slices.IndexFunc(workloads, func(w workloadKind) bool { return w.name == name })
}

// Measured says when and where most workloads were measured.
func (p *page) Measured() (most string) {
	count := map[string]int{}
	for _, r := range p.Results {
		if count[r.Measured]++; count[r.Measured] > count[most] {
			most = r.Measured
		}
	}
	return most
}
