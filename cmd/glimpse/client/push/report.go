package push

import (
	"fmt"
	"slices"
)

// Outcome says what a push has done with the image of its file.
type Outcome string

// The outcomes are a part of the command's JSON.
const (
	New       Outcome = "new"
	Changed   Outcome = "changed" // the image existed with other attributes
	Unchanged Outcome = "unchanged"
	Withdrawn Outcome = "withdrawn"
)

// Report says what a push has done, or what it would do in a dry run.
type Report struct {
	ID       string   `json:"id,omitempty"`      // "" for the new image of a dry run
	Outcome  Outcome  `json:"result"`            // "" if the push has failed before
	Current  string   `json:"current,omitempty"` // with Replaces, the active image that the name selects
	Changed  []string `json:"changed"`           // names of attributes
	Hidden   []string `json:"hidden"`            // ids
	Warnings []string `json:"warnings"`
	Notes    []string `json:"-"`
}

func (r *Request) addWarning(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(r.report.Warnings, text) {
		r.report.Warnings = append(r.report.Warnings, text)
	}
}

func (r *Request) addNote(format string, args ...any) {
	r.report.Notes = append(r.report.Notes, fmt.Sprintf(format, args...))
}
