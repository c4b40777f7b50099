package diagnosis

import "glimpse/proxy/reports/hostreport"

// WaitingGuests returns one problem for all hosts with waiting reads, so that an outage does not fill the status.
func WaitingGuests(hosts []hostreport.Host) []Problem {
	names := NameHosts(hosts, func(h hostreport.Host) bool { return h.Waiting > 0 })
	if names == "" {
		return nil
	}
	return []Problem{{
		Kind: GuestsWait, Level: GuestsWait.Entry().Level,
		Cause:  "guests have waited more than a minute for their disks on " + names,
		Remedy: "run glimpse disks there, and repair what stops the transfer; the guests continue by themselves",
	}}
}

// NameHosts returns the first names of the hosts that match, or "".
func NameHosts(hosts []hostreport.Host, matches func(hostreport.Host) bool) string {
	var names []string
	for _, h := range hosts {
		if matches(h) {
			names = append(names, h.Name)
		}
	}
	return listNames(names)
}
