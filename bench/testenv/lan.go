package testenv

import (
	"fmt"
	"os"
	"testing"
)

// LAN is a switch with machines, each in its own network namespace. The kernel limits the rate at which a machine
// sends. Programs in the namespace of the switch itself have no such limit.
type LAN struct {
	*Namespace
	t    testing.TB
	mbit int
	size int
}

// Machine is a network namespace with a link to a LAN.
type Machine struct {
	*Namespace
	IP string
}

// LANNetwork contains the addresses of a LAN.
const LANNetwork = "10.77.0.0/24"

// NewLAN creates a switch whose machines send with this many Mbit/s.
func NewLAN(t testing.TB, mbit int) *LAN {
	t.Helper()
	Need(t, "ip", "tc")
	l := &LAN{Namespace: newTestNamespace(t), t: t, mbit: mbit}
	l.configure(l.Namespace, "ip link add name switch up type bridge; ip address add 10.77.0.254/24 dev switch")
	return l
}

func newTestNamespace(t testing.TB) *Namespace {
	t.Helper()
	n, err := NewNamespace()
	check(t, err)
	t.Cleanup(n.Close)
	return n
}

// AddMachine connects a new machine.
func (l *LAN) AddMachine() Machine {
	l.t.Helper()
	l.size++
	m := Machine{newTestNamespace(l.t), fmt.Sprint("10.77.0.", l.size)}
	l.configure(l.Namespace, fmt.Sprintf("ip link add name port%d up master switch type veth peer name eth0 netns /proc/%d/fd/%d",
		l.size, os.Getpid(), m.ns.Fd()))
	l.configure(m.Namespace, fmt.Sprintf("ip address add %s/24 dev eth0; ip link set eth0 up; "+
		"tc qdisc add dev eth0 root tbf rate %dmbit burst 256k latency 50ms; "+
		"echo reno >/proc/sys/net/ipv4/tcp_congestion_control", m.IP, l.mbit)) // every kernel has it, and it shares a plain queue evenly
	return m
}

func (l *LAN) configure(n *Namespace, script string) {
	l.t.Helper()
	check(l.t, n.Do(func() error {
		_, err := TryRun(l.t, nil, "sh", "-ec", "PATH=$PATH:/usr/sbin:/sbin; "+script)
		return err
	}))
}

// SentBytes returns the bytes that the machine has sent, with the headers of its packets.
func (m Machine) SentBytes() (int64, error) {
	_, out, err := m.traffic("eth0")
	return out, err
}
