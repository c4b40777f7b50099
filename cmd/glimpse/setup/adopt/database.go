package adopt

import (
	"cmp"
	"maps"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"glimpse/registry/base/osloconfig"
	"glimpse/registry/base/usertext"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

// connection is the URL of a database.
type connection struct {
	address    string   // without the parameters
	parameters []string // name=value, escaped
}

// get returns the value of a parameter, or "".
func (u *connection) get(name string) string {
	for _, p := range u.parameters {
		if value, ok := strings.CutPrefix(p, name+"="); ok {
			return image.Unescape(strings.ReplaceAll(value, "+", " "))
		}
	}
	return ""
}

// add adds a parameter, unless the URL has one of this name or the value is empty.
func (u *connection) add(name, value string) {
	if value != "" && u.get(name) == "" {
		u.parameters = slices.DeleteFunc(u.parameters, func(p string) bool { return p == name || p == name+"=" })
		u.parameters = append(u.parameters, name+"="+escape(value))
	}
}

// escape returns a text for any part of a URL. Paths stay readable.
func escape(text string) string {
	return strings.NewReplacer("+", "%20", "%2F", "/").Replace(url.QueryEscape(text))
}

// convertDatabase converts the address of the database. Without one, no node starts: the default would be a new, empty one.
func (c *converter) convertDatabase() {
	c.document.set("registry.url", "", "the address of the database is missing")
	v, ok := c.get("database", "connection", parseNames("DEFAULT/sql_connection DATABASE/sql_connection sql/connection")...)
	if !ok {
		c.Report.add(Action, osloconfig.Name{Section: "database", Option: "connection"}, "it has no value: set registry.url, "+
			"or name the file or folder with this setting too. OpenStack-Helm has it in a Secret of its own, see docs/kubernetes.md")
		return
	}
	address, query, _ := strings.Cut(v.Text, "?")
	from := []osloconfig.Value{v}
	if more, ok := c.get("database", "connection_parameters"); ok {
		query, from = query+"&"+more.Text, append(from, more)
	}
	u := &connection{address, strings.FieldsFunc(query, func(r rune) bool { return r == '&' })}
	scheme, _, _ := strings.Cut(address, ":")
	switch engine, driver, _ := strings.Cut(scheme, "+"); engine {
	case "sqlite":
		c.Report.add(Check, v.Name, "only the owner of an SQLite file can use it after the start of a node. "+
			"Run chown glimpse for the file and its folder, and chown glance before you return")
	case "mysql", "mariadb":
		c.addOptionFile(u, driver == "pymysql", v.Name)
	default:
		c.Report.add(Action, v.Name, "Glimpse supports MySQL, MariaDB and SQLite. "+
			"Move the database first, or copy the images to a new one: see docs/copying-images.md")
		return
	}
	c.removeUnsupported(u, v.Name)
	for _, name := range []string{"ssl_ca", "ssl_cert", "ssl_key"} {
		if path := u.get(name); path != "" {
			c.Paths = append(c.Paths, Path{"registry.url", path, false})
		}
	}
	c.document.set("registry.url", strings.TrimSuffix(u.address+"?"+strings.Join(u.parameters, "&"), "?"), c.comment(from...))
}

// protection matches the names of parameters and options that protect the connection.
var protection = regexp.MustCompile(`^(ssl|tls|server_public_key)[a-z_]{0,30}$`)

// removeUnsupported removes the parameters that a node refuses. A connection with TLS keeps it.
func (c *converter) removeUnsupported(u *connection, setting osloconfig.Name) {
	if u.get("ssl_capath") != "" && u.get("ssl_ca") == "" {
		u.add("ssl_verify_identity", "true") // with the CAs of the system
	}
	needsTLS := false
	u.parameters = slices.DeleteFunc(u.parameters, func(parameter string) bool {
		switch name, _, _ := strings.Cut(parameter, "="); {
		case strings.HasPrefix(name, "read_default_"):
		case sqlstore.CheckURL("mysql://localhost/glance?"+name+"=") == nil:
			return false
		case protection.MatchString(name):
			needsTLS = needsTLS || name != "server_public_key"
			c.Report.add(Action, setting, "Glimpse does not support "+name+", so its connection may be less protected: "+
				"compare registry.url with \"The database URL\" in docs/configuration.md")
		default:
			c.Report.add(Check, setting, "the URL has a parameter that Glimpse does not support, so registry.url lacks it. "+
				"See \"The database URL\" in docs/configuration.md")
		}
		return true
	})
	if needsTLS {
		u.requireTLS()
	}
}

// requireTLS turns TLS on, unless other parameters decide about it.
func (u *connection) requireTLS() {
	deciding := strings.Fields("ssl_mode ssl_disabled ssl_ca ssl_cert ssl_verify_cert ssl_verify_identity tls")
	if !slices.ContainsFunc(deciding, func(name string) bool { return u.get(name) != "" }) {
		u.add("ssl_mode", "REQUIRED")
	}
}

// addOptionFile adds the values from the option file that a URL names, such as /etc/my.cnf. Those in the URL have
// priority. PyMySQL reads one group of the file, and the client library of MySQL also reads [client].
func (c *converter) addOptionFile(u *connection, isPyMySQL bool, setting osloconfig.Name) {
	file, group := u.get("read_default_file"), u.get("read_default_group")
	if file == "" && group == "" {
		return
	}
	groups := []string{"client", group}
	if isPyMySQL {
		groups = []string{"DEFAULT", cmp.Or(group, "client")}
	}
	text, err := os.ReadFile(cmp.Or(file, "/etc/my.cnf"))
	if err != nil {
		c.Report.add(Action, setting, "the option file in read_default_file can't be read, so registry.url may lack TLS and the password: "+
			"run this command where Glance has the file, as a user who may read it")
		return
	}
	text = usertext.Decode(text)
	if !isPyMySQL && includes.Match(text) {
		c.Report.add(Action, setting, "the option file includes other files: add their settings for TLS to registry.url")
	}
	options := parseOptionFile(string(text), groups, isPyMySQL)
	u.addLogin(options, isPyMySQL)
	u.addTLS(options)
}

var includes = regexp.MustCompile(`(?m)^\s*!include`)

// parseOptionFile returns the options of some groups, with underscores in their names. Later groups have priority.
// An option without a value is "1". PyMySQL knows neither escapes nor comments after a value.
func parseOptionFile(text string, groups []string, isPyMySQL bool) map[string]string {
	options := map[string]string{}
	text = strings.ReplaceAll(text, "\r", "\n")
	for _, group := range groups {
		inGroup := false
		for line := range strings.Lines(text) {
			if !isPyMySQL {
				line = commentedLine.ReplaceAllString(line, "$1")
			}
			line = strings.TrimSpace(line)
			if header, ok := strings.CutPrefix(line, "["); ok {
				name, _, _ := strings.Cut(header, "]")
				inGroup = strings.EqualFold(strings.TrimSpace(name), group)
			} else if m := optionLine.FindStringSubmatch(line); inGroup && m != nil {
				value := m[3]
				if n := len(value); m[2] == "" {
					value = "1"
				} else if n >= 2 && value[0] == value[n-1] && (value[0] == '"' || value[0] == '\'') {
					value = value[1 : n-1]
				}
				if !isPyMySQL {
					value = optionEscapes.Replace(value)
				}
				name := strings.ToLower(strings.ReplaceAll(m[1], "-", "_"))
				options[strings.TrimPrefix(name, "loose_")] = value
			}
		}
	}
	return options
}

var (
	optionLine = regexp.MustCompile(`^([\w-]+)[\s\pZ]*(?:([=:])[\s\pZ]*(.*)|#.*)?$`) // Python also skips no-break spaces
	// commentedLine matches a # outside of quotes. A space must precede it, because the library of MariaDB reads a#b as a value.
	commentedLine = regexp.MustCompile(`^((?:"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[^"'])*?)\s#.*`)
	optionEscapes = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\'`, `'`, `\s`, " ", `\t`, "\t", `\n`, "\n", `\r`, "\r", `\b`, "\b")
)

// serverAddress splits the address of a server into scheme, user, password, host, port and database.
var serverAddress = regexp.MustCompile(`^([\w+]+://)(?:([^:/]*)(?::([^@]*))?@)?(\[[^\]]*\]|[^/:]*)(?::(\d*))?(?:/(.*))?$`)

// addLogin adds the parts of the address that the URL lacks.
func (u *connection) addLogin(options map[string]string, isPyMySQL bool) {
	m := serverAddress.FindStringSubmatch(u.address)
	if m == nil {
		return // the node refuses the address
	}
	host := options["host"]
	if strings.Contains(host, ":") {
		host = "[" + strings.Trim(host, "[]") + "]"
	}
	host = cmp.Or(m[4], host)
	login := cmp.Or(m[2], strings.ReplaceAll(url.PathEscape(options["user"]), ":", "%3A"))
	if password := cmp.Or(m[3], escape(options["password"])); password != "" {
		login += ":" + password
	}
	if login != "" {
		login += "@"
	}
	server := strings.TrimSuffix(host+":"+cmp.Or(m[5], options["port"]), ":")
	u.address = m[1] + login + server + "/" + cmp.Or(m[6], options["database"])
	if isPyMySQL || host == "" || host == "localhost" {
		u.add("unix_socket", options["socket"])
	}
}

// addTLS adds the options for TLS. The drivers of Glance understand different ones, so the strictest meaning applies:
// PyMySQL uses a CA also with ssl=0, and then checks the host name.
func (u *connection) addTLS(options map[string]string) {
	isOn := func(name string) bool {
		return !slices.Contains([]string{"", "0", "off", "false", "no"}, strings.ToLower(options[name]))
	}
	for _, name := range slices.Sorted(maps.Keys(options)) {
		if protection.MatchString(name) && !slices.Contains([]string{"ssl", "ssl_mode", "ssl_verify_server_cert"}, name) {
			u.add(name, options[name])
		}
	}
	switch mode := strings.ToUpper(options["ssl_mode"]); {
	case isOn("ssl_verify_server_cert"), mode == "VERIFY_IDENTITY":
		u.add("ssl_verify_identity", "true")
	case mode == "VERIFY_CA" && u.get("ssl_ca") == "":
		u.add("ssl_verify_cert", "true")
	case u.get("ssl_capath") != "": // removeUnsupported requires more
	case isOn("ssl"), mode == "REQUIRED":
		u.requireTLS()
	case mode == "PREFERRED":
		u.add("ssl_mode", mode)
	}
}
