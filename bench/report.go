package main

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
)

// server is a server with measured CPU time.
type server interface{ pids() ([]int, error) }

type measurement struct {
	wall float64 // seconds
	cpu  float64 // CPU time of the server in seconds
}

func measureServer(s server, do func() error) (measurement, error) {
	pids, err := s.pids()
	if err != nil {
		return measurement{}, err
	}
	if low, _ := hasLowPriority(pids[0]); low { // without permission to ask, lowerClients has printed a warning
		return measurement{}, errors.New("the server has the priority of the clients: start it in the goroutine of the workload")
	}
	before, err := cpuSeconds(pids)
	if err != nil {
		return measurement{}, err
	}
	start := time.Now()
	if err := do(); err != nil {
		return measurement{}, err
	}
	wall := time.Since(start)
	after, err := cpuSeconds(pids)
	return measurement{wall.Seconds(), after - before}, err
}

// measureCommand measures the run time and the CPU time of a command.
func measureCommand(l *workload, args []string) (measurement, error) {
	cmd := exec.CommandContext(l.ctx, args[0], args[1:]...)
	start := time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		return measurement{}, fmt.Errorf("%s: %w: %s", args[0], err, out)
	}
	p := cmd.ProcessState
	return measurement{time.Since(start).Seconds(), (p.UserTime() + p.SystemTime()).Seconds()}, nil
}

// variant is one of the servers or settings that a workload compares.
type variant struct {
	name   string
	goal   string // highest ratios to the first variant that are good, like "wall 1.1, cpu 1.2"
	server server
	// command is measured instead of the server if it is set.
	command []string
	amount  float64 // GiB or number of requests; 0 for the amount of the workload
	once    bool    // a slow link decides the result, so one round is enough
	before  func() error
	do      func() error
}

// compareVariants measures all variants in each round. The order is random, because a variant can
// slow down the next one, for example by the memory that it frees. It prints and keeps the medians,
// their ratios to the first variant, and whether the goals are met. unit is the unit of amount.
func (l *workload) compareVariants(unit string, amount float64, all ...variant) error {
	result := comparison{Unit: unit, Variants: make([]variantResult, len(all))}
	for i, v := range all {
		wallGoal, cpuGoal, err := parseGoals(v.goal)
		if err != nil {
			return fmt.Errorf("%s: %w", v.name, err)
		}
		result.Variants[i] = variantResult{Name: v.name, Wall: value{Name: "wall", Goal: wallGoal}, CPURatio: value{Name: "cpu", Goal: cpuGoal}}
	}
	wall, cpu := make([][]float64, len(all)), make([][]float64, len(all))
	for round := range l.rounds {
		for _, i := range rand.Perm(len(all)) {
			v := all[i]
			if v.once && round > 0 || !l.measures(v) {
				continue
			}
			if v.before != nil {
				if err := v.before(); err != nil {
					return fmt.Errorf("%s: %w", v.name, err)
				}
			}
			var m measurement
			var err error
			if v.command != nil {
				m, err = measureCommand(l, v.command)
			} else {
				m, err = measureServer(v.server, v.do)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", v.name, err)
			}
			n := v.amount
			if n == 0 {
				n = amount
			}
			wall[i] = append(wall[i], m.wall/n)
			cpu[i] = append(cpu[i], m.cpu/n)
		}
	}
	t := table.NewWriter()
	t.SetOutputMirror(l.out)
	t.AppendHeader(table.Row{"", unit + "/s", "cpu s/" + unit, "wall ratio", "cpu ratio", "goal"})
	for i := range all {
		r := &result.Variants[i]
		r.Rate, r.CPU = 1/median(wall[i]), median(cpu[i])
		r.Wall.Number, r.CPURatio.Number = median(wall[i])/median(wall[0]), r.CPU/median(cpu[0])
		t.AppendRow(table.Row{r.Name, formatNumber(r.Rate), formatNumber(r.CPU), r.Wall.Result(), r.CPURatio.Result(), r.Goals()})
	}
	t.Render()
	l.result.Comparisons = append(l.result.Comparisons, result)
	return nil
}

// measures reports whether the run needs a variant. A comparison with releases needs no other programs.
func (l *workload) measures(v variant) bool {
	return l.beside == "" || isGlimpse(v.server) || slices.Contains(v.command, l.binary)
}

func isGlimpse(s server) bool {
	switch s := s.(type) {
	case *glimpse:
		return s.binary != "" // a Glance has the same type
	case servers:
		return slices.ContainsFunc(s, isGlimpse)
	case *stormCluster, *lateHashes:
		return true
	}
	return false
}

// median returns NaN if there are no numbers.
func median(v []float64) float64 {
	if len(v) == 0 {
		return math.NaN()
	}
	s := slices.Sorted(slices.Values(v))
	return s[len(s)/2]
}

// percentile returns the percentile p, with p from 0 to 1.
func percentile(v []float64, p float64) float64 {
	s := slices.Sorted(slices.Values(v))
	return s[min(len(s)-1, int(p*float64(len(s))))]
}

// formatNumber prints three significant digits, because further digits are not reproducible.
func formatNumber(f float64) string {
	if f == 0 || math.IsInf(f, 0) || math.IsNaN(f) {
		return fmt.Sprint(f)
	}
	decimals := 2 - int(math.Floor(math.Log10(math.Abs(f))))
	if decimals <= 0 {
		unit := math.Pow10(-decimals)
		return strconv.FormatFloat(math.Round(f/unit)*unit, 'f', 0, 64)
	}
	return strings.TrimRight(strings.TrimRight(strconv.FormatFloat(f, 'f', decimals, 64), "0"), ".")
}
