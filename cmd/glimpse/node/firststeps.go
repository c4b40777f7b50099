package node

import (
	"cmp"
	"net/url"
	"os"

	"glimpse/cmd/glimpse/config"
)

// apiURL returns the address at which users reach the Image API.
func (n *Node) apiURL() string {
	c := n.config
	if u, err := url.Parse(c.API.PublicEndpoint); err == nil && u.Host != "" {
		return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String()
	}
	host, _ := os.Hostname() // without a name, the address has only its port
	plain, tls := directAddresses(c, cmp.Or(n.gossipHost(), host))
	if tls != "" && config.IsLoopback(plain) { // clients of other machines can use only HTTPS
		return "https://" + tls
	}
	return "http://" + plain
}

// firstCommands returns the commands with which the operator of a new node can try it.
func firstCommands(c config.Config, api string) []string {
	all := []string{"glimpse image list --endpoint " + api, "glimpse push FILE --name first --endpoint " + api}
	if c.NeedsLogin() {
		all[0] += "    # with your OpenStack login"
	}
	return all
}
