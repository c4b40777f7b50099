package status

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"glimpse/registry/base/usertext"
)

const (
	maxWarnings    = 20
	maxMessage     = 300 // bytes of a message, and of its attributes
	maxLogEntry    = 4 << 10
	maxServiceText = 200
)

// Warnings keeps the last warnings and errors of the log.
type Warnings struct {
	mu   sync.Mutex
	list []Warning // the newest first
	text bytes.Buffer
}

// Attach returns a handler that passes all entries to next, and keeps the warnings.
func (w *Warnings) Attach(next slog.Handler) slog.Handler {
	text := slog.NewTextHandler(&w.text, &slog.HandlerOptions{Level: slog.LevelWarn, ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		if len(groups) == 0 && (a.Key == slog.TimeKey || a.Key == slog.LevelKey || a.Key == slog.MessageKey) {
			return slog.Attr{}
		}
		return a
	}})
	return warningHandler{next, text, w}
}

// List returns the last warnings, the newest first.
func (w *Warnings) List() []Warning {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.list)
}

// warningHandler formats the attributes of warnings with attrs, which writes to Warnings.text.
type warningHandler struct {
	slog.Handler
	attrs    slog.Handler
	warnings *Warnings
}

func (h warningHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelWarn {
		h.warnings.add(ctx, r, h.attrs)
	}
	return h.Handler.Handle(ctx, r)
}

func (h warningHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return warningHandler{h.Handler.WithAttrs(attrs), h.attrs.WithAttrs(attrs), h.warnings}
}

func (h warningHandler) WithGroup(name string) slog.Handler {
	return warningHandler{h.Handler.WithGroup(name), h.attrs.WithGroup(name), h.warnings}
}

func (w *Warnings) add(ctx context.Context, r slog.Record, attrs slog.Handler) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.text.Reset()
	_ = attrs.Handle(ctx, r) // a buffer accepts all writes
	if w.text.Cap() > maxLogEntry {
		defer func() { w.text = bytes.Buffer{} }()
	}
	n := Warning{Time: r.Time, Level: strings.ToLower(r.Level.String()), Message: shorten(r.Message, maxMessage), Details: shorten(strings.TrimSpace(w.text.String()), maxMessage), Count: 1}
	if i := slices.IndexFunc(w.list, func(o Warning) bool { return o.Message == n.Message && o.Level == n.Level }); i >= 0 {
		n.Count += w.list[i].Count
		w.list = slices.Delete(w.list, i, i+1)
	}
	w.list = slices.Insert(w.list[:min(len(w.list), maxWarnings-1)], 0, n)
}

// shorten limits a text to n bytes, plus the mark of the missing rest.
func shorten(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return usertext.Cut(s, n) + "…"
}
