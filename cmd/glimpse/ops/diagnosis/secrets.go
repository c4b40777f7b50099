package diagnosis

// SecretProblem describes new credentials in a section of the configuration that the node does not use yet.
func SecretProblem(section string, isRefused bool) Problem {
	cause, remedy := "the node can't test", "check the server; the node's log has the error"
	if isRefused {
		cause = "the server refuses"
		remedy = "correct the credentials and reload the node, or change them on the server. " +
			"Until then, don't restart the node"
	}
	cause += " the new credentials in " + section + ", so the previous ones stay in use"
	return Problem{Kind: SecretWaits, Subject: section, Cause: cause, Remedy: remedy}
}
