package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

type options struct {
	binary  string
	dir     string
	page    string
	size    int64
	clients int
	rounds  int
	images  int
	nodes   int
	limit   time.Duration
	kinds   *regexp.Regexp
	beside  string // names of releases
	release string // the commit that a child measures instead of binary, or ""
}

type workloadKind struct {
	name string
	run  func(*workload) error
}

// workloads lists the workloads in the order of the page.
var workloads = append([]workloadKind{
	{"many-images", runManyImages},
	{"glance", runGlance},
	{"balancer", runBalancer},
	{"firewall", runFirewall},
	{"sick", runSick},
	{"sites", runSites},
	{"site-rules", runSiteRules},
	{"far-sites", runFarSites},
	{"compression", runCompression},
	{"boot", runBoot},
	{"boot-2gib", runBoot2GiB},
	{"default-node", runDefaultNode},
	{"warm", runWarm},
	{"small-memory", runSmallMemory},
	{"tls", runTLS},
	{"cold", runCold},
	{"peers", runPeers},
	{"weeks", runWeeks},
	{"limited", runLimited},
	{"slow-store-s3", runSlowS3},
	{"slow-store-glance", runSlowGlance},
	{"slow-store-swift", runSlowSwift},
	{"slow-store-ceph", runSlowCeph},
	{"slow-store-narrow", runNarrowStore},
	{"slow-store-boot", runSlowBoot},
	{"hypervisors", runHypervisors},
	{"nodes", runNodes},
	{"database", runDatabase},
	{"deletions", runDeletions},
	{"pull", runPull},
	{"upload", runUpload},
	{"upload-rbd", runUploadRBD},
	{"push", runPush},
	{"transfer-push", runTransferPush},
	{"transfer-glance", runTransferGlance},
	{"transfer-pull", runTransferPull},
	{"transfer-list", runTransferList},
	{"transfer-replicate", runTransferReplicate},
	{"transfer-copy", runTransferCopy},
	{"transfer-verify", runTransferVerify},
	{"transfer-many", runTransferMany},
	{"transfer-swift", runTransferSwift},
	{"lists", runLists},
	{"rows", runRows},
	{"memory", runMemory},
	{"large-cache", runLargeCache},
}, scaleWorkloads()...)

// groupOf returns "scale", "slow-store" or "transfer" for the parts of these workloads, and otherwise the name itself.
func groupOf(workload string) string {
	if strings.HasPrefix(workload, scalePrefix) {
		return "scale"
	}
	for _, group := range []string{slowStoreGroup, transferGroup} {
		if strings.HasPrefix(workload, group) {
			return group
		}
	}
	return workload
}

// withForwarding lists the workloads in which this process forwards the traffic of busy servers. It needs their CPU priority for that.
var withForwarding = []string{"sites", "site-rules", "far-sites", "scale", slowStoreGroup, transferGroup}

// withLongRounds lists the workloads whose own rounds take minutes. Beside releases, each of their runs has one round.
var withLongRounds = []string{"balancer", "nodes", "weeks", "scale", slowStoreGroup}

const defaultSize = 512 << 20

// errorPrefix begins the last message of a failed run.
const errorPrefix = "bench: "

func main() {
	log.SetFlags(0)
	var o options
	flag.StringVar(&o.binary, "binary", "bin/glimpse", "glimpse binary to measure")
	flag.StringVar(&o.dir, "dir", "", "folder for temporary files (default: the system's folder)")
	size := flag.Int64("size", defaultSize>>20, "size of the image in MiB")
	flag.IntVar(&o.clients, "clients", 16, "number of concurrent clients")
	flag.IntVar(&o.rounds, "rounds", 5, "number of rounds; the output is their median")
	flag.IntVar(&o.images, "images", 200_000, "number of images in the lists")
	flag.IntVar(&o.nodes, "nodes", 50, "size of the cluster in the workloads nodes and database")
	flag.DurationVar(&o.limit, "limit", 20*time.Minute, "time after which a workload counts as failed")
	only := flag.String("run", "", "regular expression for the workloads to run (default: all but scale)")
	kinds := flag.String("kinds", "", "regular expression for the formats of images to measure (default: all)")
	flag.StringVar(&o.page, "page", "", "folder of the manual; the results replace the former ones of the same workloads (default: none)")
	flag.StringVar(&o.beside, "beside", "", "releases to compare this version with, such as 0.9.0,0.10.0; -rounds is the highest number of turns")
	flag.Parse()
	o.size = *size << 20
	var err error
	if o.kinds, err = regexp.Compile(*kinds); err != nil || flag.NArg() > 0 || o.rounds < 1 {
		log.Fatal(errorPrefix, "-kinds needs a regular expression, -rounds at least 1, and each argument a flag")
	}
	flag.Visit(func(f *flag.Flag) {
		if o.page != "" && slices.Contains([]string{"size", "clients", "images", "nodes", "kinds"}, f.Name) {
			log.Fatalf("%sthe manual describes the default of -%s. Add -page= to measure without writing the manual", errorPrefix, f.Name)
		}
	})
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	if name := os.Getenv(workloadVariable); name != "" {
		err = runAsChild(ctx, os.Stdout, o, name)
	} else {
		err = run(ctx, os.Stdout, o, *only)
	}
	stop()
	if err != nil {
		log.Fatal(errorPrefix, err)
	}
}

// selectWorkloads returns the names of the workloads that match the pattern of -run.
func selectWorkloads(pattern string) (names []string, err error) {
	only, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("-run: %w", err)
	}
	for _, w := range workloads {
		group := groupOf(w.name)
		if (only.MatchString(w.name) || only.MatchString(group)) && (pattern != "" || group != "scale") {
			names = append(names, w.name)
		}
	}
	if len(names) == 0 && !only.MatchString("") {
		return nil, fmt.Errorf("no workload matches %q", pattern)
	}
	return names, nil
}

// patternOf returns a pattern for -run. It has no $, which make would expand.
func patternOf(names []string) string { return `^(` + strings.Join(names, "|") + `)\z` }

// run runs the workloads, and saves each result at once. If a workload fails, run prints the reason and continues with
// the next one.
func run(ctx context.Context, out io.Writer, o options, only string) error {
	names, err := selectWorkloads(only)
	if err != nil {
		return err
	}
	s := &session{options: o, out: out}
	if len(names) > 0 { // without workloads, no binary is needed
		if err := s.prepare(ctx); err != nil {
			return err
		}
	}
	measure, printSummary := s.measure, func() { s.results.printSummary(out) }
	if o.beside != "" {
		measure, printSummary = s.compare, func() { s.compared.printSummary(out) }
	}
	var errs []error
	var unfinished []string
	for _, name := range names {
		if ctx.Err() != nil {
			unfinished = append(unfinished, name)
			continue
		}
		start := time.Now()
		fmt.Fprintf(out, "\n== %s\n", name)
		if err := measure(ctx, name); err != nil {
			fmt.Fprintln(out, name, "failed:", err)
			errs, unfinished = append(errs, fmt.Errorf("%s: %w", name, err)), append(unfinished, name)
		}
		fmt.Fprintf(out, "(%s: %.0f s)\n", name, time.Since(start).Seconds())
	}
	if len(names) > 0 {
		printSummary()
	}
	if o.page != "" {
		missing, err := updatePage(o.page, nil, nil)
		errs = append(errs, err)
		for _, figure := range missing {
			fmt.Fprintln(out, "not measured:", figure)
		}
	}
	if len(unfinished) > 0 {
		fmt.Fprintf(out, "\nTo run the unfinished workloads, add: -run '%s'\n", patternOf(unfinished))
	}
	return errors.Join(append(errs, ctx.Err())...)
}

// session contains what the workloads of one run have in common, and their results.
type session struct {
	options
	out      io.Writer
	measured string // when, with which version and on which machine
	programs []program
	releases []release
	results  results
	compared releaseResults
}

func (s *session) prepare(ctx context.Context) error {
	version, err := exec.CommandContext(ctx, s.binary, "--version").Output()
	if err != nil {
		return err
	}
	m := readMachine()
	fmt.Fprintln(s.out, m)
	s.measured = fmt.Sprintf("%s, %s, %s, %d cores, %s of memory",
		time.Now().Format(time.DateOnly), bytes.TrimSpace(version), m.CPU, m.Cores, m.Memory)
	if s.beside != "" {
		s.releases, err = buildReleases(ctx, s.out, s.beside)
		return err
	}
	s.programs = readVersions(ctx)
	return nil
}

// measure runs a workload with this version.
func (s *session) measure(ctx context.Context, name string) error {
	result := &workloadResult{Name: name}
	if err := runInChild(ctx, s.out, s.options, os.Args[1:], result); err != nil {
		return err
	}
	result.Measured, s.results = s.measured, append(s.results, result)
	if s.page == "" {
		return nil
	}
	_, err := updatePage(s.page, s.programs, results{result})
	return err
}

// compare runs a workload with this version and with the releases.
func (s *session) compare(ctx context.Context, name string) error {
	all, err := compareReleases(ctx, name, s.releases, s.rounds, func(r release) (*workloadResult, error) {
		return measureOnce(ctx, s.out, s.options, os.Args[1:], name, r)
	})
	if err != nil {
		return err
	}
	for _, r := range all {
		if r.Measured = s.measured; r.Failed {
			err = errors.Join(err, fmt.Errorf("%s: %s", r.Release, r.Obstacle))
		}
	}
	all.printTables(s.out)
	if s.compared = append(s.compared, all...); s.page != "" {
		err = errors.Join(err, storeReleaseResults(s.page, all))
	}
	return err
}
