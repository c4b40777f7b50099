package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	_ "time/tzdata" // TZ also works in containers without time zone files

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/proxy/images/operations"
	"glimpse/registry/base/usertext"

	"github.com/alecthomas/kong"
)

// Build has the values that differ between the binaries of one source.
type Build struct {
	Version string
	// DefaultConfig is the configuration file of commands without --config, if it exists.
	DefaultConfig string
}

// These variables have the Build of the process.
var version, defaultConfig = "unknown", ""

type cli struct {
	Serve     serveCmd     `cmd:"" help:"Run a node, or check its configuration."`
	DB        dbCmd        `cmd:"" name:"db" help:"Create, check, back up and restore the database."`
	Image     imageCmd     `cmd:"" help:"List, show, delete and restore images, and make links to them."`
	Store     storeCmd     `cmd:"" help:"List, check, copy and verify image stores."`
	Top       topCmd       `cmd:"" help:"Show nodes, savings, transfers and warnings."`
	Transfers transfersCmd `cmd:"" help:"List transfers with their waits, and who has changed images."`
	Usage     usageCmd     `cmd:"" help:"Show the space of projects and stores, and the last downloads."`
	Doctor    doctorCmd    `cmd:"" help:"Test whether the cluster, or this hypervisor, is set up right."`
	Config    configCmd    `cmd:"" help:"Print the settings of a node, and the source of each value."`
	Cluster   clusterCmd   `cmd:"" help:"Show and drain members; manage certificates and gossip keys."`
	Cache     cacheCmd     `cmd:"" help:"List, fill and clear the caches of all nodes."`
	Service   serviceCmd   `cmd:"" help:"List, run and pause the periodic services of a node."`
	Support   supportCmd   `cmd:"" help:"Collect settings, metrics and logs of all nodes for a bug report."`
	Policy    policyCmd    `cmd:"" help:"Explain the decisions of the policy, and list its rules."`
	Pull      pullCmd      `cmd:"" help:"Download an image to a file from the nearest nodes."`
	Push      pushCmd      `cmd:"" help:"Upload a file as a new image."`
	Mount     mountCmd     `cmd:"" help:"Offer images in Nova's image cache before their data has arrived."`
	Attach    attachCmd    `cmd:"" help:"Offer the disk in an image to qemu, before the image has arrived."`
	Disks     disksCmd     `cmd:"" help:"List the disks of this hypervisor, and say if a guest would stop."`

	Adopt     adoptCmd     `cmd:"" help:"Convert the configuration of a Glance, and test its services."`
	Replicate replicateCmd `cmd:"" help:"Compare the images of two clouds, and copy them."`

	Help    helpCmd    `cmd:"" help:"Show the flags and examples of a command."`
	Version versionCmd `cmd:"" help:"Print the version."`

	Completion completionCmd `cmd:"" help:"Print the script for completion in bash, zsh or fish."`
	Suggest    suggestCmd    `cmd:"" name:"__complete" hidden:""`
	ManPages   manPagesCmd   `cmd:"" name:"__manpages" hidden:""`

	VersionFlag kong.VersionFlag `name:"version" help:"Print the version."`
}

// configFlags select the configuration. All commands that work on a node have them.
type configFlags struct {
	Config string   `help:"Configuration file, or - for standard input. The default of an installed glimpse is /etc/glimpse/glimpse.yaml." type:"existingfile" env:"GLIMPSE_CONFIG" placeholder:"FILE"`
	Set    []string `help:"Override a configuration key, for example --set listen.api=127.0.0.1:9393." sep:"none" placeholder:"KEY=VALUE"`

	loaded *config.Config // see loadOnce
}

// nodeCLI is the part of cli that starts a node. The parser for all commands would need a fifteenth of the CPU time of the start.
type nodeCLI struct {
	Serve serveCmd `cmd:"" help:"Run a node, or check its configuration."`

	VersionFlag kong.VersionFlag `name:"version" help:"Print the version."`
}

// Main runs the command line of the process, and ends the process.
func Main(b Build) {
	version, defaultConfig = b.Version, b.DefaultConfig
	useZoneRule(os.Getenv("TZ"))
	if isServe(os.Args[1:]) && os.Getenv("GOGC") == "" {
		postponeFirstCollection()
	}
	os.Exit(run(os.Args[1:], os.Stdin, os.Stdout, os.Stderr, os.Exit))
}

func isServe(args []string) bool { return len(args) > 0 && args[0] == "serve" }

// postponeFirstCollection saves CPU time when many nodes start. The garbage collector runs each time the heap doubles, which is
// often while the heap is small. Its next run now comes at about 32 MiB, and restores the usual pace.
func postponeFirstCollection() {
	usual := debug.SetGCPercent(800)
	runtime.AddCleanup(new(*byte), func(percent int) { debug.SetGCPercent(percent) }, usual)
}

// run executes a command line and returns the exit code. After --help and --version, it calls exit.
func run(args []string, in *os.File, out, errs io.Writer, exit func(int)) int {
	var commands any = &cli{}
	if isServe(args) {
		commands = &nodeCLI{}
	}
	out, lost := watchOutput(out)
	exitAfterOutput := func(code int) { exit(cmp.Or(code, report(errs, lost()))) }
	parsed, err := newParser(commands, in, out, errs, exitAfterOutput).Parse(joinNegativeNumbers(args))
	if p, ok := errors.AsType[*kong.ParseError](err); ok {
		err = usageError{err, p.Context}
	}
	if err == nil {
		err = checkFIPSMode()
	}
	if err == nil {
		err = resolveDashes(parsed, in)
	}
	if err == nil {
		err = parsed.Run()
	}
	if err == nil && !isServe(args) { // a node's result is not its output
		err = lost()
	}
	return report(errs, err)
}

// report prints the error of a command, and returns the exit code.
func report(errs io.Writer, err error) int {
	if mistake, ok := errors.AsType[usageError](err); ok {
		mistake.print(errs)
		return mistake.exitCode()
	}
	if err != nil {
		fmt.Fprintln(errs, "glimpse:", usertext.Lines(err.Error()))
		return exitCode(err)
	}
	return 0
}

func newParser(commands any, in *os.File, out, errs io.Writer, exit func(int)) *kong.Kong {
	return kong.Must(commands, append(pathMappers(), kong.Name("glimpse"), kong.Writers(out, errs), kong.Exit(exit),
		kong.Help(printHelp), kong.PostBuild(groupFlags), kong.Vars{"version": "glimpse " + version},
		kong.Description("An OpenStack Image service with a shared cache for image data."),
		kong.BindTo(context.Background(), (*context.Context)(nil)), kong.BindTo(out, (*io.Writer)(nil)),
		kong.Bind(in))...)
}

// opsFlags select the node of the configuration, or a node on another machine.
type opsFlags struct {
	configFlags
	At         string `help:"Address (listen.ops) of a node on another machine, or the local end of an SSH tunnel to it. Only a tunnel needs no client certificate." placeholder:"HOST:PORT"`
	CACert     string `name:"cacert" help:"CA of that node's certificate (default: the CAs of the system)." type:"existingfile" placeholder:"FILE"`
	ServerName string `help:"Name in that node's certificate (default: the host of --at)." placeholder:"HOST"`
	ClientCert string `help:"Client certificate." type:"existingfile" placeholder:"FILE"`
	ClientKey  string `help:"Private key of the client certificate." type:"existingfile" placeholder:"FILE"`
}

// withNode calls fn with a client for the operator API of the node.
func (f opsFlags) withNode(ctx context.Context, fn func(context.Context, *opsapi.Client) error) error {
	c, err := f.newClient()
	if err != nil {
		return err
	}
	defer c.Close()
	return fn(ctx, c)
}

func (f opsFlags) newClient() (*opsapi.Client, error) {
	files := opsapi.Credentials{CA: f.CACert, Cert: f.ClientCert, Key: f.ClientKey, ServerName: f.ServerName}
	if f.At != "" {
		return opsapi.NewRemoteClient(f.At, files)
	}
	c, err := f.load()
	if err != nil {
		return nil, err
	}
	return opsapi.NewClient(c, files)
}

var (
	longFlag       = regexp.MustCompile(`^--[a-z][a-z0-9-]*$`)
	negativeNumber = regexp.MustCompile(`^-[0-9]`)
)

// joinNegativeNumbers replaces "--flag -1" by "--flag=-1", because the parser would take -1 for a flag.
func joinNegativeNumbers(args []string) []string {
	var joined []string
	for i, arg := range args {
		if arg == "--" {
			return append(joined, args[i:]...)
		}
		if i > 0 && longFlag.MatchString(args[i-1]) && negativeNumber.MatchString(arg) {
			joined[len(joined)-1] = strings.Join(args[i-1:i+1], "=")
			continue
		}
		joined = append(joined, arg)
	}
	return joined
}

// exitInvalidConfig is EX_CONFIG of sysexits.h, after which systemd does not start the service again.
const exitInvalidConfig = 78

// invalidConfigError ends a node with an invalid configuration.
type invalidConfigError struct{ error }

func (e invalidConfigError) Unwrap() error { return e.error }

// exitCode returns the exit code for an error; see docs/compute-hosts.md.
func exitCode(err error) int {
	if _, ok := errors.AsType[invalidConfigError](err); ok || errors.Is(err, operations.ErrPartsTooLarge) {
		return exitInvalidConfig
	}
	if code := imageapi.CodeOf(err); code != 0 {
		return int(code)
	}
	return int(imageapi.Failed)
}
