package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// machine describes the computer that runs the benchmark.
type machine struct {
	CPU        string
	Cores      int
	Memory     string
	Kernel     string
	Congestion string // TCP congestion control
}

func readMachine() machine {
	m := machine{
		CPU: "unknown CPU", Cores: runtime.NumCPU(), Memory: "unknown",
		Kernel: readLine("/proc/sys/kernel/osrelease"), Congestion: readLine("/proc/sys/net/ipv4/tcp_congestion_control"),
	}
	if f := regexp.MustCompile(`(?m)^model name\s*: (.+)$`).FindStringSubmatch(readText("/proc/cpuinfo")); f != nil {
		m.CPU = f[1]
	}
	if f := regexp.MustCompile(`(?m)^MemTotal: *(\d+) kB$`).FindStringSubmatch(readText("/proc/meminfo")); f != nil {
		kib, _ := strconv.ParseFloat(f[1], 64) // digits only
		m.Memory = formatNumber(kib/(1<<20)) + " GiB"
	}
	return m
}

func (m machine) String() string {
	return fmt.Sprintf("%s, %d cores, %s of memory, Linux %s, TCP congestion control %s (glimpse and its nginx use reno on loopback connections)", m.CPU, m.Cores, m.Memory, m.Kernel, m.Congestion)
}

// readText returns the content of a file, or "" if it can't be read.
func readText(name string) string {
	b, err := os.ReadFile(name)
	if err != nil {
		return ""
	}
	return string(b)
}

func readLine(name string) string {
	if s := strings.TrimSpace(readText(name)); s != "" {
		return s
	}
	return "unknown"
}

// versionCommands print the versions of the programs with which Glimpse is compared.
var versionCommands = [][]string{ // the name, and the command
	{"Glance", ".ci/openstack", "run", "python3", "-c", "from importlib.metadata import version; print(version('glance'))"},
	{"nginx", "nginx", "-v"},
	{"curl", "curl", "--version"},
	{"qemu", "qemu-img", "--version"},
	{"Ceph", "rbd", "--version"},
	{"MariaDB", "mariadbd", "--version"},
}

// program is an installed program and its version.
type program struct{ Name, Version string }

// readVersions returns the versions of all programs that are installed.
func readVersions(ctx context.Context) (all []program) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for _, c := range versionCommands {
		out, err := exec.CommandContext(ctx, c[1], c[2:]...).CombinedOutput()
		if err != nil {
			continue
		}
		all = append(all, program{c[0], shortVersion(string(out))})
	}
	return all
}

// shortVersion removes the name of the program and everything after the version.
func shortVersion(out string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(out), "\n")
	if v := regexp.MustCompile(`\d+(\.\d+)+`).FindString(line); v != "" {
		return v
	}
	return line
}
