package testenv

import (
	"fmt"
	"strings"
)

// LANLink is the connection of a machine to its LAN, with the same rate in both directions.
type LANLink struct {
	Mbit int
	// Fair selects cubic and a queue for each connection, as on most hosts. Otherwise reno sends into one queue that drops packets.
	Fair bool
}

// BytesPerSecond returns the rate of data, without the headers of Ethernet, IP and TCP.
func (k LANLink) BytesPerSecond() float64 { return float64(k.Mbit) * 1e6 / 8 * 1448 / 1514 }

// SetLink replaces the link of a machine. Packets in its queue get lost, and open connections keep their congestion control.
func (l *LAN) SetLink(m Machine, k LANLink) {
	l.t.Helper()
	oneQueue := fmt.Sprintf("root tbf rate %dmbit burst 96k latency 50ms", k.Mbit)
	l.configure(l.Namespace, fmt.Sprintf("tc qdisc replace dev port%s %s", m.IP[strings.LastIndex(m.IP, ".")+1:], oneQueue))
	control, queues := "reno", "qdisc add dev eth0 "+oneQueue
	if k.Fair {
		control, queues = "cubic", fairQueues(k.Mbit)
	}
	// A route may name each algorithm of the kernel. The default of a namespace may not.
	l.configure(m.Namespace, fmt.Sprintf("ip route change %s dev eth0 congctl %s; echo 'qdisc del dev eth0 root\n%s' | tc -batch -",
		LANNetwork, control, queues))
}

// fairQueues returns commands of tc for queues that take turns. The low byte of the destination port selects the queue.
// fq_codel would be simpler, but some kernels lack it.
func fairQueues(mbit int) string {
	const queues = 256
	var b strings.Builder
	add := func(kind, format string, args ...any) { fmt.Fprintf(&b, kind+" add dev eth0 "+format+"\n", args...) }
	add("qdisc", "root handle a: htb")
	add("class", "parent a: classid a:fff htb rate %dmbit burst 256k cburst 256k quantum 65536", mbit)
	add("filter", "parent a: protocol ip pref 5 handle b: u32 divisor %d", queues)
	for i := range queues { // each queue borrows nearly all of its rate
		add("class", "parent a:fff classid a:%x htb rate 16kbit ceil %dmbit cburst 256k quantum 65536", i+1, mbit)
		add("filter", "parent a: protocol ip pref 5 u32 ht b:%x match ip dst 0/0 classid a:%x", i, i+1)
	}
	add("filter", "parent a: protocol ip pref 5 u32 match ip dst 0/0 hashkey mask %#x at 20 link b:", queues-1)
	return b.String()
}

// AddClientAddress gives the namespace of the switch a further address of LANNetwork, to which a client can bind its sockets.
func (l *LAN) AddClientAddress(ip string) {
	l.t.Helper()
	l.configure(l.Namespace, "ip address add "+ip+"/32 dev switch")
}
