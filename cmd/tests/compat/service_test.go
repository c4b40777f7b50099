package compat

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"glimpse/bench/testenv"
)

// service is one of the two services.
type service struct {
	base  string
	names []string // texts that differ between the services, each with its placeholder
}

// runAll sends all sequences to a service and passes the answers to each of them to done.
func (s service) runAll(all []sequence, done func(q sequence, answers []answer)) error {
	client := &http.Client{Timeout: testenv.Limit, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	defer client.CloseIdleConnections()
	for _, q := range all {
		a, err := s.run(client, q)
		if err != nil {
			return fmt.Errorf("%s: %w", q.name, err)
		}
		done(q, a)
	}
	return nil
}

// run sends a sequence and returns its answers. Then it deletes everything that the sequence has
// created.
func (s service) run(client *http.Client, q sequence) (answers []answer, err error) {
	ids := q.ids()
	generated := "00000000-0000-4000-8000-000000000000" // NEW before an image is created
	created := map[string]bool{}
	for _, r := range q.steps {
		pairs := slices.Concat(swap(ids), s.names, []string{generated, "NEW"})
		a, body, location, err := s.send(client, r, strings.NewReplacer(swap(pairs)...), strings.NewReplacer(pairs...))
		if err != nil {
			return nil, err
		}
		if a.Status == http.StatusCreated && location != "" {
			created[location] = true
			var m struct{ ID string }
			if json.Unmarshal(body, &m) == nil && m.ID != "" && !slices.Contains(ids, m.ID) {
				generated = m.ID
			}
		}
		answers = append(answers, a)
	}
	for path := range created {
		if err := s.remove(client, path); err != nil {
			return nil, err
		}
	}
	return answers, nil
}

// send sends a request, and repeats it if the sequence waits for a background task. A broken
// connection is an answer, too, and so is an object that never becomes ready.
func (s service) send(client *http.Client, r request, out, in *strings.Replacer) (a answer, body []byte, location string, err error) {
	const neverReady = time.Minute
	for deadline := time.Now().Add(neverReady); ; time.Sleep(20 * time.Millisecond) {
		h, err := r.http(s.base, out)
		if err != nil {
			return a, nil, "", err
		}
		resp, err := client.Do(h)
		if err != nil {
			return answer{Body: "no answer: " + normalize(err.Error(), in)}, nil, "", nil
		}
		location = resp.Header.Get("Location")
		if a, body, err = readAnswer(resp, in); err != nil {
			return a, nil, "", fmt.Errorf("%s: %w", r, err)
		}
		if !r.waits || !unfinished.Match(body) || time.Now().After(deadline) {
			return a, body, location, nil
		}
	}
}

// unfinished matches images and tasks that a background task still changes.
var unfinished = regexp.MustCompile(`"status": ?"(saving|importing|pending|processing)"|"os_glance_import_task"`)

// removable matches the paths of the objects that run deletes. The other objects belong to
// them or can't be deleted.
var removable = regexp.MustCompile(`^/v2/(images|metadefs/namespaces)/[^/]+$`)

// remove deletes an image or a namespace, so that it does not appear in the lists of other
// sequences.
func (s service) remove(client *http.Client, location string) error {
	u, err := url.Parse(location)
	if err != nil || !removable.MatchString(u.EscapedPath()) {
		return err
	}
	path, name := u.EscapedPath(), u.Path[strings.LastIndex(u.Path, "/")+1:]
	unprotect := root.do("PATCH", path, `[{"op": "replace", "path": "/protected", "value": false}]`, "Content-Type", v21)
	if strings.Contains(path, "metadefs") {
		unprotect = root.put(path, fmt.Sprintf(`{"namespace": %q, "protected": false}`, name))
	}
	same := strings.NewReplacer()
	for _, r := range []request{root.remove(path), unprotect, root.remove(path)} {
		a, _, _, err := s.send(client, r, same, same)
		if err != nil {
			return err
		}
		if a.Status == http.StatusNoContent || a.Status == http.StatusNotFound {
			return nil
		}
	}
	return fmt.Errorf("%s can't be deleted", path)
}

// swap exchanges the two texts of each pair.
func swap(pairs []string) []string {
	back := slices.Clone(pairs)
	for i := 0; i < len(back); i += 2 {
		back[i], back[i+1] = back[i+1], back[i]
	}
	return back
}
