package nodetest

import (
	"testing"

	"glimpse/bench/testenv"
)

// WebImage is an image on a real nginx server. The access log counts the bytes that nginx
// sends.
type WebImage struct {
	T     *testing.T
	Web   *testenv.Web
	Data  []byte
	ID    string
	token string
}

// WebStore lets nodes read from web servers on this machine.
var WebStore = []string{
	"stores.web.type=http", "stores.web.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]",
	"api.show_multiple_locations=true",
}
