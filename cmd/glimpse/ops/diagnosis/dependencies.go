package diagnosis

// Dependencies are the faults of the database and of Keystone that don't change the readiness of a node.
type Dependencies struct {
	RecordsAreGone             bool
	DatabaseFull, WritesHang   bool
	DatabaseSlow, KeystoneSlow bool
	UnconfirmedNames           []string // see dial.Unconfirmed
}

func (d Dependencies) problems() (all []Problem) {
	switch {
	case d.RecordsAreGone:
		all = append(all, LostRecords)
	case d.DatabaseFull:
		all = append(all, Problem{
			Kind: DatabaseRefuses, Subject: "full", Cause: "the database refuses writes, because its disk is full",
			Remedy: "free space on that disk",
		})
	case d.DatabaseSlow:
		all = append(all, Problem{
			Kind: SlowAnswers, Subject: "registry.url", Cause: "the database is slow, and needs more than a second for the simplest query",
			Remedy: "check the load of its server, and the network to it",
		})
	case d.WritesHang:
		all = append(all, Problem{
			Kind: DatabaseRefuses, Subject: "writes", Cause: "the database answers, but does not finish writes",
			Remedy: "check whether its disk is full, and whether another program has locked the tables",
		})
	}
	if d.KeystoneSlow {
		all = append(all, Problem{
			Kind: SlowAnswers, Subject: "auth.keystone", Cause: "Keystone is slow, and needs more than two seconds for each token",
			Remedy: "check the load of Keystone, and the network to it",
		})
	}
	if len(d.UnconfirmedNames) > 0 {
		all = append(all, Problem{
			Kind: LookupsFail, Remedy: "repair the name servers in its /etc/resolv.conf, and don't restart the node",
			Cause: "DNS lookups of " + listNames(d.UnconfirmedNames) + " fail, so the node uses the last addresses",
		})
	}
	return all
}
