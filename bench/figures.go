package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// A document quotes a result as <!--=NAME-->19<!--/-->, and bench replaces the text between the two comments. NAME is
// one of these. ROW is the name of a row in lower case, with - in place of spaces and signs.
//
//	WORKLOAD/ROW           a value with its unit
//	WORKLOAD/ROW/COLUMN    a number of a variant: rate, seconds (1 divided by rate), cpu, wall (the ratio) or speedup (1 divided by wall)
//	WORKLOAD/cores         the cores of the machine
//	WORKLOAD/version       the version of Glimpse that was measured
//	version/PROGRAM        the version of another program
//
// A number of a variant can have a factor, as in tls/glimpse/cpu*7.8.
//
// Each workload keeps its result until it runs again. So a section must quote the version of each of its results.
var (
	figureInText = regexp.MustCompile(`<!--=([^>*]+(?:\*[0-9.]+)?)-->[^<\n]*<!--/-->`)
	notInName    = regexp.MustCompile(`[^a-z0-9]+`)
	coresInText  = regexp.MustCompile(`(\d+) cores`)
)

var versionInText = regexp.MustCompile(`glimpse \d+\.\d+\.\d+`)

// versionOf returns the version, without its commit, from the description of a measurement.
func versionOf(measured string) string {
	return strings.TrimPrefix(versionInText.FindString(measured), "glimpse ")
}

// notMeasured stands in a document until the figure has a result.
const notMeasured = "(not measured)"

// figure is a number that documents can quote, or a text.
type figure struct {
	number float64
	text   string
}

// figures contains all figures by their names.
type figures map[string]figure

// find returns a figure. The name can end with a factor.
func (all figures) find(name string) (figure, bool) {
	name, factorText, _ := strings.Cut(name, "*")
	f, ok := all[name]
	factor := 1.0
	_, _ = fmt.Sscan(factorText, &factor) // most names have none
	if f.number *= factor; f.text == "" {
		f.text = formatNumber(f.number)
	}
	return f, ok
}

func figureName(row string) string {
	return strings.Trim(notInName.ReplaceAllString(strings.ToLower(row), "-"), "-")
}

func (p *page) figures() figures {
	all := figures{}
	for _, program := range p.Programs {
		all["version/"+figureName(program.Name)] = figure{text: program.Version}
	}
	for _, r := range p.Results {
		if m := coresInText.FindStringSubmatch(r.Measured); m != nil {
			all[r.Name+"/cores"] = figure{text: m[1]}
		}
		if version := versionOf(r.Measured); version != "" {
			all[r.Name+"/version"] = figure{text: version}
		}
		for _, v := range r.Values {
			all[r.Name+"/"+figureName(v.Name)] = figure{v.Number, v.Result()}
		}
		for _, c := range r.Comparisons {
			for _, v := range c.Variants {
				for column, n := range map[string]float64{
					"rate": v.Rate, "seconds": 1 / v.Rate, "cpu": v.CPU, "wall": v.Wall.Number, "speedup": 1 / v.Wall.Number,
				} {
					all[r.Name+"/"+figureName(v.Name)+"/"+column] = figure{number: n}
				}
			}
		}
	}
	return all
}

// fillFigures returns a document with the current figures, and the names of those that have no result.
func fillFigures(text string, all figures) (filled string, missing []string) {
	filled = figureInText.ReplaceAllStringFunc(text, func(quote string) string {
		m := figureInText.FindStringSubmatch(quote)
		f, ok := all.find(m[1])
		if !ok {
			f.text, missing = notMeasured, append(missing, m[1])
		}
		opening, _, _ := strings.Cut(quote, "-->")
		return opening + "-->" + f.text + "<!--/-->"
	})
	return filled, missing
}

// updateFigures rewrites the figures in all documents of the folders.
func updateFigures(all figures, folders ...string) (missing []string, err error) {
	for _, folder := range folders {
		documents, err := filepath.Glob(filepath.Join(folder, "*.md"))
		if err != nil {
			return nil, err
		}
		for _, name := range documents {
			text, err := os.ReadFile(name)
			if err != nil {
				return nil, err
			}
			filled, without := fillFigures(string(text), all)
			for _, figure := range without {
				missing = append(missing, name+": "+figure)
			}
			if filled != string(text) {
				if err := os.WriteFile(name, []byte(filled), 0o644); err != nil {
					return nil, err
				}
			}
		}
	}
	return missing, nil
}
