package doctor

import (
	"fmt"
	"net/netip"

	"glimpse/cluster/membership"
	"glimpse/cmd/glimpse/config"
)

// checkOwnAddress examines the gossip address of a node that has chosen it by itself.
func checkOwnAddress(c config.Config, address string, r *Report) {
	announced, err := netip.ParseAddrPort(address)
	var doubts membership.AddressDoubts
	if err == nil {
		gossip := membership.Config{Bind: c.Listen.Gossip, Advertise: c.Cluster.Advertise.Gossip}
		doubts, err = membership.DoubtAddress(gossip, announced.Addr())
	}
	if err != nil {
		r.Skip(fmt.Sprintf("whether the node announces a lasting address (%v)", err))
		return
	}
	judgeAddress(announced, doubts, r)
}

func judgeAddress(announced netip.AddrPort, d membership.AddressDoubts, r *Report) {
	begin := "the node announces " + announced.Addr().String()
	switch {
	case d.Gone:
		r.Find(FloatingAddress, "", begin+", which its machine no longer has",
			"write a lasting address of the machine into cluster.advertise.gossip, and restart the node")
	case d.Lasting.IsValid():
		r.Find(FloatingAddress, "", begin+", which looks like a floating or temporary address that the machine can lose",
			fmt.Sprintf("set cluster.advertise.gossip to %q, and restart the node", netip.AddrPortFrom(d.Lasting, announced.Port())))
	case len(d.Rivals) > 0: // many machines have several networks, and the other checks show whether this one works
		r.Note(fmt.Sprintf("%s, which it has guessed, and its machine also has %v: "+
			"if the traffic between the nodes belongs in another network, set cluster.advertise.gossip", begin, d.Rivals))
	}
}
