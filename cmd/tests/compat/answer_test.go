package compat

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// comparedHeaders are the response headers that clients use.
var comparedHeaders = []string{
	"Accept-Patch", "Allow", "Content-Md5", "Content-Range", "Content-Type", "Location", "Www-Authenticate",
	"Openstack-Image-Import-Methods", "Openstack-Image-Store-Ids",
}

// answer is a response. Ids, dates and addresses are replaced by placeholders.
type answer struct {
	Status int               `json:"status"` // 0 if the connection broke
	Header map[string]string `json:"header,omitempty"`
	Body   string            `json:"body,omitempty"`
}

// readAnswer reads a response and also returns its original body. names contains the
// placeholders for ids and addresses.
func readAnswer(resp *http.Response, names *strings.Replacer) (answer, []byte, error) {
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return answer{}, nil, err
	}
	a := answer{Status: resp.StatusCode, Header: map[string]string{}, Body: normalize(string(body), names)}
	for _, h := range comparedHeaders {
		if v := resp.Header.Values(h); len(v) > 0 {
			a.Header[h] = normalize(strings.Join(v, ","), names)
		}
	}
	if resp.Header.Get("X-Openstack-Request-Id") != "" {
		a.Header["X-Openstack-Request-Id"] = "present"
	}
	if len(body) == 0 {
		delete(a.Header, "Content-Type") // the type of nothing
	} else if resp.ContentLength >= 0 && strings.HasPrefix(resp.Header.Get("Content-Type"), octets) {
		a.Header["Content-Length"] = fmt.Sprint(resp.ContentLength)
	}
	return a, body, nil
}

// parts returns everything that is compared by its name, such as "Content-Type" or
// "body.images.0.name". The texts of errors are for people, and only their format is compared.
func (a answer) parts() map[string]string {
	all := maps.Clone(a.Header)
	if all == nil {
		all = map[string]string{}
	}
	if methods := strings.Split(all["Allow"], ", "); len(methods) > 1 {
		slices.Sort(methods)
		all["Allow"] = strings.Join(methods, ", ")
	}
	var v any
	if strings.HasPrefix(a.Header["Content-Type"], octets) || json.Unmarshal([]byte(a.Body), &v) != nil {
		all["body"] = a.Body
		if a.Status >= 300 {
			all["body"] = textMessage.ReplaceAllString(htmlMessage.ReplaceAllString(a.Body, "${1}text$2"), "${1}text")
		}
		return all
	}
	flattener{all, strings.Contains(a.Body, "sort_key=")}.add("body", v)
	if a.Status >= 300 && all["body.message"] != "" {
		all["body.message"] = "text"
	}
	return all
}

type flattener struct {
	parts  map[string]string
	sorted bool // the client has chosen the order of the list
}

// add adds a JSON value to the parts, with one entry for each string, number and empty list
// in it.
func (f flattener) add(name string, v any) {
	switch v := v.(type) {
	case map[string]any:
		_, isSchema := v["type"]
		for k, x := range v {
			if k != "description" || !isSchema { // texts of schemas are for people
				f.add(name+"."+k, x)
			}
		}
		if len(v) == 0 {
			f.parts[name] = "{}"
		}
	case []any:
		if list := name[strings.LastIndex(name, ".")+1:]; list == "tags" || !f.sorted && slices.Contains(unordered, list) {
			slices.SortFunc(v, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
		}
		for i, x := range v {
			f.add(fmt.Sprintf("%s.%d", name, i), x)
		}
		if len(v) == 0 {
			f.parts[name] = "[]"
		}
	case string:
		if path, query, ok := strings.Cut(v, "?"); ok && (name == "body.first" || name == "body.next") {
			parameters := strings.Split(query, "&")
			slices.Sort(parameters) // their order has no meaning
			v = path + "?" + strings.Join(parameters, "&")
		}
		f.parts[name] = fmt.Sprintf("%q", v)
	default:
		f.parts[name] = fmt.Sprint(v)
	}
}

// unordered are the lists that Glance returns in any order.
var unordered = []string{"members", "namespaces", "objects", "resource_types", "resource_type_associations", "tasks"}

var (
	dates       = regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{6})?`)
	uuids       = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}`)
	htmlMessage = regexp.MustCompile(`(?s)(</h1>).*(</body>)`)
	textMessage = regexp.MustCompile(`(?s)^(\d{3} [^\n]*\n\n).*$`)
)

// normalize replaces what differs between the services: known ids and addresses by their
// placeholders, then all dates and all other generated ids.
func normalize(text string, names *strings.Replacer) string {
	return uuids.ReplaceAllString(dates.ReplaceAllString(names.Replace(text), "DATE"), "UUID")
}

// comparison has the names of two services for messages, and the differences that are allowed between them.
type comparison struct {
	reference, tested string
	allowed           []*difference
}

// compare returns one line for each part of the answers that differs. If the status codes differ, it
// returns only these, because the other parts then differ too.
func (c comparison) compare(theirs, ours answer) []string {
	if theirs.Status != ours.Status {
		return []string{fmt.Sprintf("status: %s %d, %s %d", c.reference, theirs.Status, c.tested, ours.Status)}
	}
	if theirs.Status == 0 {
		return nil // both connections broke; the bodies contain the errors
	}
	return c.compareParts(theirs.parts(), ours.parts())
}

// compareParts returns one line for each name whose values differ.
func (c comparison) compareParts(theirs, ours map[string]string) (lines []string) {
	all := maps.Clone(theirs)
	maps.Copy(all, ours)
	show := func(parts map[string]string, name string) string {
		if v, ok := parts[name]; ok {
			return fmt.Sprintf("%.300s", v)
		}
		return "none"
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if a, b := show(theirs, name), show(ours, name); theirs[name] != ours[name] || a != b {
			lines = append(lines, fmt.Sprintf("%s: %s %s, %s %s", name, c.reference, a, c.tested, b))
		}
	}
	return lines
}

func (a answer) String() string {
	return strings.TrimSpace(fmt.Sprintf("%d %.700s", a.Status, strings.Join(strings.Fields(a.Body), " ")))
}
