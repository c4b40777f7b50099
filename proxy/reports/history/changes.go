package history

import (
	"encoding/json"
	"maps"
	"slices"
	"time"

	"glimpse/registry/base/secret"
)

const (
	// Changes get a quarter of Config.Size in addition, so that they displace no transfer.
	changesShare = 4
	// maxValue is enough for each name of an image. maxFields limits the names of all fields together. Both are bytes.
	maxValue, maxFields = 1024, 2048
)

// Edit is what a line of the kind Change has beyond a transfer. Its JSON form is an interface for scripts.
type Edit struct {
	Action     string            `json:"action"`
	ImageName  string            `json:"image_name,omitempty"`
	FormerName string            `json:"former_name,omitempty"`
	Fields     []string          `json:"fields,omitempty"`
	MoreFields int               `json:"more_fields,omitzero"` // beyond maxFields
	Values     map[string]string `json:"values,omitempty"`
}

// Properties and locations can hold secrets, so only these fields keep their values.
var fieldsWithValues = []string{"name", "visibility", "owner", "status", "member"}

// Changes returns the log of the changes, for searches.
func (l *Log) Changes() *Log { return l.changes }

// IsOn reports whether the node keeps a history. The Log may be nil.
func (l *Log) IsOn() bool { return l != nil && l.cfg.Size > 0 }

// AddChange records a change without any I/O. t names the image and the caller, name is the image's name before the
// change, and fields has the new values. Only strings count as values.
func (l *Log) AddChange(t Transfer, action, name string, fields map[string]any) {
	e, size := Edit{Action: action, ImageName: cleanValue(name), Values: map[string]string{}}, 0
	for _, field := range slices.Sorted(maps.Keys(fields)) {
		value, isText := fields[field].(string)
		//mutate:replace TestChangesHaveLimitsAndNoSecrets && slices.Contains(fieldsWithValues, field) =>
		if isText && slices.Contains(fieldsWithValues, field) {
			e.Values[field] = cleanValue(value)
		} else if size += len(field); size > maxFields {
			e.MoreFields++
			continue
		}
		e.Fields = append(e.Fields, cleanValue(field))
	}
	if _, isRenamed := fields["name"]; isRenamed {
		e.FormerName, e.ImageName = e.ImageName, e.Values["name"]
	}
	text, _ := json.Marshal(e) // never fails
	l.changes.mu.Lock()
	defer l.changes.mu.Unlock()
	t.Start, t.Kind, t.Outcome, t.Edit = time.Now(), Change, Complete, string(text)
	l.changes.appendLocked(t)
}

func cleanValue(text string) string { return clean(secret.Redact(text), maxValue) }

// namePattern returns the text that the JSON of an Edit contains if the image has or had this name. No value can
// imitate the text, because JSON escapes quotes.
func namePattern(name string) []byte {
	quoted, _ := json.Marshal(cleanValue(name)) // never fails
	return append([]byte(`_name":`), quoted...)
}
