package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"glimpse/bench/testenv"
)

// release is a released version, such as 0.4.0.
type release struct{ name, commit string }

// requirement says from which release on a workload can run, and what earlier releases lack.
type requirement struct{ since, feature string }

var requirements = map[string]requirement{
	"balancer":    {"0.4.0", "direct and compressed downloads"},
	"firewall":    {"0.4.0", "direct downloads"},
	"scale":       {"0.4.0", "direct downloads"},
	"compression": {"0.4.0", "compressed downloads"},
	"rows":        {"0.4.0", "the command store rename"},
	"sites":       {"0.5.0", "copies to a store that only other nodes reach"},
	"site-rules":  {"0.5.0", "rules that copy images to stores"},
	"far-sites":   {"0.5.0", "rules that copy images to stores"},
	"sick":        {"0.6.0", "reads that go around a sick node"},
	"transfer":    {"0.9.0", "the flag --move of store copy"},
}

// oldestRelease is the first release with the keys, tables and metrics that the other workloads use.
const oldestRelease = "0.3.0"

func (r release) isBefore(name string) bool {
	numbers := func(name string) []int {
		n := make([]int, 3)
		_, _ = fmt.Sscanf(name, "%d.%d.%d", &n[0], &n[1], &n[2]) // the names are those of CHANGELOG.md
		return n
	}
	return slices.Compare(numbers(r.name), numbers(name)) < 0
}

// obstacle says why the release can't run a workload, or is "".
func (r release) obstacle(workload string) string {
	if need, ok := requirements[groupOf(workload)]; ok && r.isBefore(need.since) {
		return "the release lacks " + need.feature
	}
	return ""
}

// buildReleases builds the releases of a list such as "0.3.0,0.4.0", so that a wrong name ends the run at its start.
func buildReleases(ctx context.Context, out io.Writer, names string) (all []release, err error) {
	err = testenv.RunStandalone(ctx, os.TempDir(), out, func(s *testenv.Standalone) error {
		for name := range strings.SplitSeq(names, ",") {
			r := release{name, testenv.ReleaseCommit(s, name)}
			if r.isBefore(oldestRelease) {
				return fmt.Errorf("the workloads need at least the release %s", oldestRelease)
			}
			if !slices.Contains(all, r) {
				testenv.BuildRelease(s, r.commit)
				all = append(all, r)
			}
		}
		return nil
	})
	return all, err
}

// cephBinary returns the measured version with the rbd store.
func (l *workload) cephBinary() string {
	if l.release != "" {
		return testenv.BuildCephRelease(l, l.release).Binary
	}
	return testenv.CephBinary(l)
}

// leastRounds is the number of rounds that a verdict needs. A comparison ends then, if no result looks worse.
const leastRounds = 3

// compareReleases runs a workload with this version and with each release, in rounds. The order changes from round to
// round. measure gets the zero release for this version. If a release fails, its result contains the reason.
func compareReleases(ctx context.Context, name string, releases []release, rounds int, measure func(release) (*workloadResult, error)) (releaseResults, error) {
	all, open := make(releaseResults, len(releases)), []release{}
	of := map[release]*releaseResult{}
	for i, r := range releases {
		all[i] = &releaseResult{Workload: name, Release: r.name, Obstacle: r.obstacle(name)}
		if of[r] = all[i]; all[i].Obstacle == "" {
			open = append(open, r)
		}
	}
	for round := 1; round <= rounds && len(open) > 0; round++ {
		order, measured := append([]release{{}}, open...), map[release]*workloadResult{}
		if round%2 == 0 {
			slices.Reverse(order)
		}
		for _, r := range order {
			result, err := measure(r)
			switch {
			case err == nil:
				measured[r] = result
			case r == release{} || ctx.Err() != nil:
				return nil, err
			default:
				*of[r] = releaseResult{Workload: name, Release: r.name, Obstacle: err.Error(), Failed: true}
			}
		}
		open = slices.DeleteFunc(open, func(r release) bool {
			if of[r].Failed {
				return true
			}
			of[r].addRound(measured[r], measured[release{}])
			return round >= leastRounds && len(of[r].Worse()) == 0
		})
	}
	return all, nil
}

// measureOnce runs one round of compareReleases in a child. It prints the child's output only after a failure.
func measureOnce(ctx context.Context, out io.Writer, o options, args []string, name string, r release) (*workloadResult, error) {
	inner := min(o.rounds, 3)
	if slices.Contains(withLongRounds, groupOf(name)) {
		inner = 1
	}
	o.release = r.commit
	start, result := time.Now(), &workloadResult{Name: name}
	var output bytes.Buffer
	if err := runInChild(ctx, &output, o, append(slices.Clone(args), "-rounds", strconv.Itoa(inner)), result); err != nil {
		fmt.Fprint(out, output.String())
		if _, reason, ok := strings.Cut("\n"+output.String(), "\n"+errorPrefix); ok {
			err = errors.Join(err, errors.New(reason))
		}
		return nil, fmt.Errorf("%.300s", strings.Join(strings.Fields(err.Error()), " "))
	}
	fmt.Fprintf(out, "%s: %.0f s\n", cmp.Or(r.name, "this version"), time.Since(start).Seconds())
	return result, nil
}
