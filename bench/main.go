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
	"time"

	"glimpse/bench/testenv"
)

type options struct {
	binary  string
	dir     string
	page    string
	size    int64
	clients int
	rounds  int
	images  int
	kinds   *regexp.Regexp
}

type workloadKind struct {
	name string
	run  func(*workload) error
}

// workloads lists the workloads in the order of the page.
var workloads = []workloadKind{
	{"warm", runWarm},
	{"ranges", runRanges},
	{"pull", runPull},
	{"convert", runConvert},
	{"boot", runBoot},
	{"thin", runThin},
	{"cold", runCold},
	{"peers", runPeers},
	{"limited", runLimited},
	{"storm", runStorm},
	{"balancer", runBalancer},
	{"hypervisors", runHypervisors},
	{"nodes", runNodes},
	{"records", runRecords},
	{"sparse", runSparse},
	{"stores", runStores},
	{"streams", runStreams},
	{"upload", runUpload},
	{"upload-s3", runUploadS3},
	{"upload-rbd", runUploadRBD},
	{"push", runPush},
	{"import", runImport},
	{"staged", runStaged},
	{"audit", runAudit},
	{"busy", runBusy},
	{"metadata", runMetadata},
	{"lists", runLists},
	{"memory", runMemory},
	{"tls", runTLS},
	{"eviction", runEviction},
}

// subcommands are clients that run in their own processes.
var subcommands = map[string]func(context.Context, []string) error{s3Subcommand: s3Download, probeSubcommand: runProbe}

func main() {
	log.SetFlags(0)
	if len(os.Args) > 1 {
		if command := subcommands[os.Args[1]]; command != nil {
			if err := command(context.Background(), os.Args[2:]); err != nil {
				log.Fatal("bench: ", err)
			}
			return
		}
	}
	var o options
	flag.StringVar(&o.binary, "binary", "bin/glimpse", "glimpse binary to measure")
	flag.StringVar(&o.dir, "dir", "", "folder for temporary files (default: the system's folder)")
	size := flag.Int64("size", 512, "size of the image in MiB")
	flag.IntVar(&o.clients, "clients", 16, "number of concurrent clients")
	flag.IntVar(&o.rounds, "rounds", 5, "number of rounds; the output is their median")
	flag.IntVar(&o.images, "images", 200_000, "number of images in the lists")
	only := flag.String("run", "", "regular expression for the workloads to run (default: all)")
	kinds := flag.String("kinds", "", "regular expression for the types of image store and database to measure (default: all)")
	flag.StringVar(&o.page, "page", "", "folder with benchmarks.md, in which the results replace the former ones of the same workloads (default: no page)")
	flag.Parse()
	o.size = *size << 20
	o.kinds = regexp.MustCompile(*kinds)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Stdout, o, regexp.MustCompile(*only)); err != nil {
		log.Fatal("bench: ", err)
	}
}

// run runs the workloads. If one fails, run prints the reason and continues with the next
// one.
func run(ctx context.Context, out io.Writer, o options, only *regexp.Regexp) error {
	var err error
	if o.dir, err = os.MkdirTemp(o.dir, "glimpse-bench-"); err != nil {
		return err
	}
	defer os.RemoveAll(o.dir)
	if err := os.Chmod(o.dir, 0o755); err != nil { // nginx's workers run as another user
		return err
	}
	defer testenv.Stop() // only at the end, because several workloads use the same server
	m := readMachine()
	fmt.Fprintln(out, m)
	priorityErr := lowerClients()
	if priorityErr != nil {
		fmt.Fprintln(out, "the clients have the same CPU priority as the servers, which slows down the servers:", priorityErr)
	}
	version, err := exec.CommandContext(ctx, o.binary, "--version").Output()
	if err != nil {
		return err
	}
	measured := fmt.Sprintf("%s, %s, %s, %d cores, %s of memory", time.Now().Format(time.DateOnly), bytes.TrimSpace(version), m.CPU, m.Cores, m.Memory)
	var all results
	for _, r := range workloads {
		if !only.MatchString(r.name) || ctx.Err() != nil {
			continue
		}
		start := time.Now()
		fmt.Fprintf(out, "\n== %s\n", r.name)
		result := &workloadResult{Name: r.name, Measured: measured}
		all = append(all, result)
		if result.Err = runWorkload(ctx, out, o, result, r.run); result.Err != nil {
			fmt.Fprintln(out, r.name, "failed:", result.Err)
		}
		fmt.Fprintf(out, "(%.0f s)\n", time.Since(start).Seconds())
	}
	all.printSummary(out)
	if o.page != "" && ctx.Err() == nil {
		if err := updatePage(o.page, readVersions(ctx), all); err != nil {
			return err
		}
	}
	return errors.Join(all.failures(), ctx.Err())
}
