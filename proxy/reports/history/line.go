package history

import (
	"bytes"
	"strconv"
	"strings"
	"time"
	"unicode"

	"glimpse/registry/base/secret"
	"glimpse/registry/base/usertext"
)

// A line has these fields, separated by tabs. Times are milliseconds. A later version may append fields, and numbers to the lists.
const (
	fieldStart = iota
	fieldDuration
	fieldKind
	fieldOutcome
	fieldStatus
	fieldParts
	fieldBytes
	fieldFrom   // a list, separated by commas
	fieldWaited // a list
	fieldImage
	fieldProject
	fieldUser
	fieldClient
	fieldRequestID
	fieldTarget
	fieldError
	fieldRefetched // absent if it is 0 and the last field
	fieldEdit      // only for changes
	fieldForwarded // only for some fetches
	fields
)

// Limits of the texts in a line, in bytes.
const maxName, maxError = 128, 400

// clean returns a text that can't end a field or a line.
func clean(text string, limit int) string {
	text = usertext.Cut(strings.ToValidUTF8(text, "?"), limit)
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	//mutate:replace TestLinesHaveNoSecrets secret.Redact =>
	return clean(secret.Redact(err.Error()), maxError)
}

func appendLine(b []byte, t Transfer) []byte {
	number := func(n int64, end byte) { b = append(strconv.AppendInt(b, n, 10), end) }
	text := func(s string) { b = append(append(b, clean(s, maxName)...), '\t') }
	number(t.Start.UnixMilli(), '\t')
	number(t.Duration.Milliseconds(), '\t')
	text(t.Kind)
	text(t.Outcome)
	number(int64(t.Status), '\t')
	number(int64(t.Parts), '\t')
	number(t.Bytes, '\t')
	for _, n := range t.From {
		number(n, ',')
	}
	b[len(b)-1] = '\t'
	for _, d := range t.Waited {
		number(d.Milliseconds(), ',')
	}
	b[len(b)-1] = '\t'
	for _, s := range []string{t.Image, t.Project, t.User, t.Client, t.RequestID, t.Target} {
		text(s)
	}
	if b = append(b, t.Error...); t.Refetched > 0 || t.Edit != "" || t.Forwarded != "" {
		b = strconv.AppendInt(append(b, '\t'), t.Refetched, 10)
	}
	if t.Edit != "" || t.Forwarded != "" {
		b = append(append(b, '\t'), t.Edit...)
	}
	if t.Forwarded != "" {
		b = append(append(b, '\t'), t.Forwarded...)
	}
	return append(b, '\n')
}

// line is a line without its end, split into fields.
type line [fields][]byte

// split returns false for a damaged line.
func (l *line) split(text []byte) bool {
	for i := range l {
		var more bool
		if l[i], text, more = bytes.Cut(text, []byte{'\t'}); !more && i < fieldError {
			return false
		}
	}
	return number(l[fieldStart]) > 0
}

// number returns 0 for a damaged field.
func number(field []byte) int64 {
	if len(field) == 0 { // spares the memory of an error
		return 0
	}
	n, _ := strconv.ParseInt(string(field), 10, 64)
	return n
}

func (l *line) start() time.Time { return time.UnixMilli(number(l[fieldStart])) }

func (l *line) duration() time.Duration {
	return time.Duration(number(l[fieldDuration])) * time.Millisecond
}

func (l *line) transfer() Transfer {
	t := Transfer{
		Start: l.start(), Duration: l.duration(), Kind: string(l[fieldKind]), Outcome: string(l[fieldOutcome]),
		Status: int(number(l[fieldStatus])), Parts: int(number(l[fieldParts])), Bytes: number(l[fieldBytes]),
		Image: string(l[fieldImage]), Project: string(l[fieldProject]), User: string(l[fieldUser]), Client: string(l[fieldClient]),
		RequestID: string(l[fieldRequestID]), Target: string(l[fieldTarget]), Error: string(l[fieldError]),
		Refetched: number(l[fieldRefetched]), Edit: string(l[fieldEdit]), Forwarded: string(l[fieldForwarded]),
	}
	readList(l[fieldFrom], t.From[:], 1)
	readList(l[fieldWaited], t.Waited[:], time.Millisecond)
	return t
}

func readList[T ~int64](list []byte, into []T, unit T) {
	for i := range into {
		var item []byte
		item, list, _ = bytes.Cut(list, []byte{','})
		into[i] = T(number(item)) * unit
	}
}

// forEachLine visits the complete lines of a text, the last one first.
func forEachLine(text []byte, visit func(*line)) {
	var l line
	for end := bytes.LastIndexByte(text, '\n'); end >= 0; {
		begin := bytes.LastIndexByte(text[:end], '\n')
		if l.split(text[begin+1 : end]) {
			visit(&l)
		}
		end = begin
	}
}
