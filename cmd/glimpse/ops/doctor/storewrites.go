package doctor

import (
	"context"
	"errors"
	"fmt"

	"glimpse/backends"
	"glimpse/backends/file"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/images/origin"
)

// findRefusal turns the error of a full or read-only store into a finding. It returns all other errors.
func findRefusal(id string, err error, r *Report) error {
	refusal := backends.RefusalOf(err)
	if refusal != backends.RefusalFull && refusal != backends.RefusalReadOnly {
		return err
	}
	for _, p := range diagnosis.WriteProblems(id, backends.WriteHealth{Refusal: refusal}) {
		p.Cause += " (" + err.Error() + ")"
		r.Add(p)
	}
	return nil
}

// findLowSpace adds a finding if a store is nearly full.
func findLowSpace(ctx context.Context, st origin.Store, r *Report) {
	free, total, err := backends.Space(ctx, st.Backend)
	for _, p := range diagnosis.WriteProblems(st.ID, backends.WriteHealth{HasSpace: err == nil, Free: free, Total: total}) {
		p.Kind = diagnosis.StoreFull // scripts know this finding by this kind
		r.Add(p)
	}
}

// checkFolderAccess returns backends.ErrNotWritable for folders that the node can only read.
func checkFolderAccess(f *file.Driver, writes bool) error {
	err := f.CheckFolders(!writes)
	if err != nil && writes && !errors.Is(err, backends.ErrUnavailable) && f.CheckFolders(true) == nil {
		return fmt.Errorf("%w: %w", backends.ErrNotWritable, err)
	}
	return err
}
