//go:build servers

package compat

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

// script contains the commands of an operator or a user. Each version runs the lines on a site of its own. A line is one of these:
//
//	0 db check NODE      the exit code of the release, and the arguments of glimpse. See site.names for words such as NODE
//	~ 0 top NODE         the same for an output with measured values. Its numbers don't count, and the line is repeated
//	                     until both versions agree, because background work changes the result
//	! start NODE         one of the actions
//	# a comment
//
// As in a shell, variables can precede the arguments, and <FILE and >FILE redirect the input and the output. |PATTERN keeps
// only the matching lines of the output. With &FILE, the command gets SIGTERM when this file exists.
type script struct {
	name, lines string
}

// command is a line of a script.
type command struct {
	text     string // unique in its script
	varies   bool
	isAction bool
	code     int
	env      []string
	args     []string

	input, output, awaited string // files
	filter                 string
}

var assignment = regexp.MustCompile(`^[A-Z_]+=`)

func (s script) commands() (all []command) {
	seen := map[string]int{}
	for line := range strings.Lines(s.lines) {
		line, varies := strings.CutPrefix(strings.TrimSpace(line), "~ ")
		if line == "" || line[0] == '#' {
			continue
		}
		mark, text, _ := strings.Cut(line, " ")
		c := command{text: text, varies: varies, isAction: mark == "!"}
		if seen[text]++; seen[text] > 1 {
			c.text += fmt.Sprintf(" (%d)", seen[text])
		}
		var err error
		if c.code, err = strconv.Atoi(mark); err != nil && !c.isAction {
			panic("the line has no exit code: " + line)
		}
		for word := range strings.FieldsSeq(openrcFiles.Replace(text)) {
			switch field := map[byte]*string{'<': &c.input, '>': &c.output, '&': &c.awaited, '|': &c.filter}[word[0]]; {
			case field != nil:
				*field = word[1:]
			case len(c.args) == 0 && assignment.MatchString(word):
				c.env = append(c.env, word)
			default:
				c.args = append(c.args, word)
			}
		}
		all = append(all, c)
	}
	return all
}

// patience is the time after which a difference of a varying line counts as lasting.
const patience = 2 * time.Minute

// compareScript runs each line with both versions before the next one, and compares the results.
func (v versions) compareScript(t *testing.T, s script) {
	if strings.Contains(s.lines, " mount ") && os.Getuid() != 0 {
		t.Skip("only root can mount")
	}
	files := writeSharedFiles(t)
	sites := [2]*site{newSite(t, v.programs[0], files), newSite(t, v.programs[1], files)}
	for _, c := range s.commands() {
		subject := s.name + ": " + c.text
		both, code := runOnBoth(t, sites, c)
		for end := time.Now().Add(patience); c.varies && !t.Failed() && time.Now().Before(end); both, code = runOnBoth(t, sites, c) {
			if code == c.code && len(v.findDifferences(subject, both)) == 0 {
				break
			}
			time.Sleep(200 * time.Millisecond)
		}
		if *show {
			t.Logf("%s\n%s", c.text, both[0])
		}
		if code != c.code { // otherwise a mistake in the script could make both versions fail in the same way
			t.Errorf("%s: the script expects the exit code %d of the release:\n%s", subject, c.code, both[0])
		}
		for _, line := range v.findDifferences(subject, both) {
			t.Error(line)
		}
	}
}

// runOnBoth returns the facts of a line, and the exit code of the release.
func runOnBoth(t *testing.T, sites [2]*site, c command) (both [2]facts, code int) {
	if c.isAction {
		return [2]facts{sites[0].act(c.args[0], c.args[1]), sites[1].act(c.args[0], c.args[1])}, 0
	}
	var results [2]result
	var errs [2]error
	var running sync.WaitGroup
	for i, s := range sites {
		running.Go(func() { results[i], errs[i] = s.run(c) })
	}
	running.Wait()
	for i, s := range sites {
		testkit.Must(t, errs[i])
		both[i] = results[i].describe(s.normalizer(c.varies), c.varies)
		s.cloud.addRequests(both[i])
		if c.args[0] == "push" && results[i].code == 0 {
			s.addImage(both[i], strings.TrimSpace(results[i].out), c.args[1])
		}
	}
	if !c.varies {
		addOrder(both, [2]string{sites[0].normalizer(false)(results[0].out), sites[1].normalizer(false)(results[1].out)})
	}
	return both, results[0].code
}
