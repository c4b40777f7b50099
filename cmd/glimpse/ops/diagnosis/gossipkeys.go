package diagnosis

// GossipKeys is the subject of the problem that nodes can't decrypt each other's gossip.
const GossipKeys = "cluster.keyring_file"

// OtherKeys returns the problem of a node that can't join the named nodes because of their gossip keys. The comparison
// can't find this difference, because it asks only the nodes in the gossip.
func OtherKeys(self string, others []string) []Problem {
	if len(others) == 0 {
		return nil
	}
	return limit([]Problem{{
		Kind: SettingDiffers, Subject: GossipKeys, Nodes: others,
		Cause: "the gossip keys of " + listNames(others) + " differ from those of " + self,
		Remedy: "compare glimpse cluster key list on these nodes, and add the missing key to " + GossipKeys +
			" with glimpse cluster key add; docs/secrets.md shows how to replace a key",
	}}, 1)
}
