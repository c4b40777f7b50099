//go:build servers

package compat

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// result is the result of a command.
type result struct {
	code      int
	out, errs string
}

// describe returns the exit code, the lines or the fields of the output, and the messages. Log lines are no messages.
func (r result) describe(normalize func(string) string, varies bool) facts {
	found := facts{"exit code": fmt.Sprint(r.code)}
	var document any
	if strings.ContainsAny(r.out, "{[") && json.Unmarshal([]byte(r.out), &document) == nil {
		found.addFields("field ", document, normalize, varies)
	} else {
		for _, line := range splitLines(normalize(r.out)) {
			found["prints "+line] = "yes"
		}
	}
	for _, line := range splitLines(normalize(r.errs)) {
		if !strings.HasPrefix(line, "time=") {
			found["says "+line] = "yes"
		}
	}
	return found
}

// addFields adds the values in a JSON document. If the document varies, the elements of its lists have no order, and numbers
// have no value.
func (f facts) addFields(name string, v any, normalize func(string) string, varies bool) {
	switch v := v.(type) {
	case map[string]any:
		f[name] = "object"
		for key, part := range v {
			f.addFields(name+"."+normalize(key), part, normalize, varies)
		}
	case []any:
		f[name] = fmt.Sprint("list of ", len(v))
		if varies {
			f[name] = "list"
		}
		for i, part := range v {
			index := fmt.Sprintf("[%d]", i)
			if varies {
				index = "[]"
			}
			f.addFields(name+index, part, normalize, varies)
		}
	default:
		text, _ := json.Marshal(v) // the value comes from JSON
		if varies {
			f[name+" = "+normalize(string(text))] = "yes"
		} else {
			f[name] = normalize(string(text))
		}
	}
}

// addOrder adds the order and the repetitions of the lines that both versions print. The other lines are differences already.
func addOrder(both [2]facts, outputs [2]string) {
	for i, out := range outputs {
		lines := slices.DeleteFunc(splitLines(out), func(line string) bool { return both[1-i]["prints "+line] == "" })
		if len(lines) > 1 {
			both[i]["order"] = strings.Join(lines, " / ")
		}
	}
}

// splitLines leaves out empty lines, the padding of columns, and the horizontal lines of tables.
func splitLines(text string) (lines []string) {
	for line := range strings.Lines(text) {
		if line = strings.Join(strings.Fields(line), " "); line != "" && !strings.Contains(line, "──") {
			lines = append(lines, line)
		}
	}
	return lines
}

// mask replaces what differs in each run.
type mask struct {
	pattern     *regexp.Regexp
	placeholder string
}

var (
	masks = []mask{
		{uuids, "UUID"},
		{randomPart, "${1}RANDOM"},
		{regexp.MustCompile(`\d{4}-\d\d-\d\d([T ])\d\d:\d\d:\d\d(\.\d+)?`), "DAY${1}TIME"},
		{regexp.MustCompile(`\d{4}-\d\d-\d\d`), "DAY"},
		{regexp.MustCompile(`\b(\d+h)?(\d+m)?[\d.]+(ns|µs|ms|s)\b`), "DURATION"},
		{regexp.MustCompile(`127\.0\.0\.1:\d+`), "ADDRESS"},
		{regexp.MustCompile(`Table '\w+\.`), "Table 'DATABASE."},
		{regexp.MustCompile(`json: unable to`), "json: cannot"}, // each process chooses one of the two
		{regexp.MustCompile(`(glimpse_sig=)\S+`), "${1}SIGNATURE"},
		{regexp.MustCompile(`(/glimpse_sig-)[\w-]+`), "${1}SIGNATURE"}, // of a short link
	}
	masksOfMeasuredValues = []mask{
		{regexp.MustCompile(`\d+ \w+ (ago|from now)|\bnow\b`), "WHEN"},
		{regexp.MustCompile(`-?\b\d[\d.]*(e[-+]\d+)?( ?([KMGT]i)?B\b)?`), "N"},
	}
)

// normalizer returns a function that makes the texts of both sites comparable.
func (s *site) normalizer(varies bool) func(string) string {
	names, all := strings.NewReplacer(swap(s.names())...), masks
	if varies {
		all = slices.Concat(masks, masksOfMeasuredValues)
	}
	return func(text string) string {
		text = names.Replace(text)
		for _, m := range all {
			text = m.pattern.ReplaceAllString(text, m.placeholder)
		}
		return text
	}
}

func (f facts) String() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(f)) {
		fmt.Fprintf(&b, "%s: %.200s\n", name, f[name])
	}
	return b.String()
}
