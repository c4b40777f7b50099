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
}

type workloadKind struct {
	name string
	run  func(*workload) error
}

// workloads lists the workloads in the order of the page.
var workloads = []workloadKind{
	{"glance", runGlance},
	{"balancer", runBalancer},
	{"firewall", runFirewall},
	{"eight-nodes", runEightNodes},
	{"sites", runSites},
	{"site-rules", runSiteRules},
	{"compression", runCompression},
	{"boot", runBoot},
	{"boot-2gib", runBoot2GiB},
	{"default-node", runDefaultNode},
	{"warm", runWarm},
	{"tls", runTLS},
	{"cold", runCold},
	{"peers", runPeers},
	{"limited", runLimited},
	{"hypervisors", runHypervisors},
	{"nodes", runNodes},
	{"database", runDatabase},
	{"deletions", runDeletions},
	{"pull", runPull},
	{"upload", runUpload},
	{"upload-rbd", runUploadRBD},
	{"push", runPush},
	{"lists", runLists},
	{"rows", runRows},
	{"memory", runMemory},
	{"large-cache", runLargeCache},
}

// onRequest lists the slow workloads that run only if -run selects them.
var onRequest = []string{"eight-nodes"}

// withWAN lists the workloads in which this process forwards the packets of the servers. It needs their CPU priority for that.
var withWAN = []string{"sites", "site-rules"}

const defaultSize = 512 << 20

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
	only := flag.String("run", "", "regular expression for the workloads to run (default: all but "+strings.Join(onRequest, ", ")+")")
	kinds := flag.String("kinds", "", "regular expression for the formats of images to measure (default: all)")
	flag.StringVar(&o.page, "page", "", "folder of the manual; the results replace the former ones of the same workloads (default: none)")
	flag.Parse()
	o.size = *size << 20
	o.kinds = regexp.MustCompile(*kinds)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	var err error
	if name := os.Getenv(workloadVariable); name != "" {
		err = runAsChild(ctx, os.Stdout, o, name)
	} else {
		err = run(ctx, os.Stdout, o, regexp.MustCompile(*only))
	}
	stop()
	if err != nil {
		log.Fatal("bench: ", err)
	}
}

// run runs the workloads, and saves each result at once. If a workload fails, run prints the reason and continues with
// the next one.
func run(ctx context.Context, out io.Writer, o options, only *regexp.Regexp) error {
	var all results
	var measured string
	var programs []program
	for _, w := range workloads {
		if !only.MatchString(w.name) || only.String() == "" && slices.Contains(onRequest, w.name) || ctx.Err() != nil {
			continue
		}
		if measured == "" { // without workloads, no binary is needed
			version, err := exec.CommandContext(ctx, o.binary, "--version").Output()
			if err != nil {
				return err
			}
			m := readMachine()
			fmt.Fprintln(out, m)
			measured = fmt.Sprintf("%s, %s, %s, %d cores, %s of memory",
				time.Now().Format(time.DateOnly), bytes.TrimSpace(version), m.CPU, m.Cores, m.Memory)
			programs = readVersions(ctx)
		}
		start := time.Now()
		fmt.Fprintf(out, "\n== %s\n", w.name)
		result := &workloadResult{Name: w.name}
		all = append(all, result)
		if result.Err = runInChild(ctx, out, o, os.Args[1:], result); result.Err != nil {
			fmt.Fprintln(out, w.name, "failed:", result.Err)
		} else if result.Measured = measured; o.page != "" {
			_, result.Err = updatePage(o.page, programs, results{result})
		}
		fmt.Fprintf(out, "(%s: %.0f s)\n", w.name, time.Since(start).Seconds())
	}
	all.printSummary(out)
	if o.page != "" {
		missing, err := updatePage(o.page, nil, nil)
		if err != nil {
			return errors.Join(all.failures(), err)
		}
		for _, figure := range missing {
			fmt.Fprintln(out, "not measured:", figure)
		}
	}
	return errors.Join(all.failures(), ctx.Err())
}
