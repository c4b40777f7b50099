package history

import (
	"cmp"
	"slices"
)

const maxUploads = 5

// uploads are the last complete uploads and imports, the oldest first.
type uploads []Transfer

func (all *uploads) add(t Transfer, r Result) {
	if t.Outcome == Complete && (t.Kind == Upload || t.Kind == Import) && (!r.IsPart || r.Stored > 0) {
		t.Bytes = cmp.Or(r.Stored, t.Bytes)
		*all = append((*all)[max(0, len(*all)-maxUploads+1):], t)
	}
}

// LastUploads returns the last complete uploads and imports since the start of the node, the latest first.
func (l *Log) LastUploads() (all []Transfer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range slices.Backward(l.uploads) {
		all = append(all, t.withShortNames())
	}
	return all
}

// KnowsImages reports whether the node has sent image data to a client, or has received some in the last week, also
// before its last start.
func (l *Log) KnowsImages() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.summary.Periods {
		if p.Received > 0 {
			return true
		}
	}
	return len(l.summary.LastDownloads) > 0
}

func (t Transfer) withShortNames() Transfer {
	for _, name := range []*string{&t.Image, &t.ImageName, &t.Project, &t.ProjectName, &t.User, &t.UserName} {
		*name = clean(*name, maxName)
	}
	return t
}
