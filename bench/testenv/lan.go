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

// NewLAN creates a switch. Each machine can send mbit Mbit/s.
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
		"echo reno >/proc/sys/net/ipv4/tcp_congestion_control", m.IP, l.mbit)) // every kernel has it
	return m
}

// FirewallRule selects how a blocked machine treats connections.
type FirewallRule int

// Refuse answers like a closed port. Drop does not answer.
const (
	Refuse FirewallRule = iota
	Drop
)

// Block prevents connections from the namespace of the switch to the machines. Connections between machines still work.
// Block uses routes and neighbour entries, because not every kernel has a packet filter.
func (l *LAN) Block(rule FirewallRule, machines ...Machine) (unblock func()) {
	l.t.Helper()
	// The address becomes a local address of the switch, where nothing listens. arp_ignore hides this from the other machines.
	add := "echo 1 >/proc/sys/net/ipv4/conf/switch/arp_ignore; ip route add local %s dev lo"
	remove := "ip route del local %s dev lo"
	if rule == Drop { // no machine has this hardware address
		add, remove = "ip neighbour replace %s lladdr 02:00:00:00:00:01 nud permanent dev switch", "ip neighbour del %s dev switch"
	}
	apply := func(script string) {
		for _, m := range machines {
			l.configure(l.Namespace, fmt.Sprintf(script, m.IP))
		}
	}
	apply(add)
	return func() { apply(remove) }
}

// SetSYNRetries sets how often programs in the namespace of the switch repeat the first packet of a connection.
func (l *LAN) SetSYNRetries(n int) {
	l.t.Helper()
	l.configure(l.Namespace, fmt.Sprintf("echo %d >/proc/sys/net/ipv4/tcp_syn_retries", n))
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
