//go:build servers

package signature

import (
	"context"
	"encoding/json"
	"testing"
	"uuid"

	"glimpse/bench/testenv"
	"glimpse/registry/base/secret"
)

// one is a source that has one certificate.
type one []byte

func (o one) Certificate(_ context.Context, id uuid.UUID, _ secret.Text) ([]byte, error) {
	if id.String() != certificateID {
		return nil, errNotFound
	}
	return o, nil
}

// oracle holds signatures and the verdicts of cursive, see testdata/oracle.py.
type oracle struct {
	Data  []byte
	Cases []struct {
		Name, KeyType, HashMethod, Signature, Error string
		Certificate                                 []byte
	}
}

func TestVerificationAgreesWithCursive(t *testing.T) {
	testenv.NeedFile(t, "/usr/lib/python3/dist-packages/cursive/signature_utils.py")
	var o oracle
	if err := json.Unmarshal([]byte(testenv.Run(t, nil, "/usr/bin/python3", "testdata/oracle.py")), &o); err != nil {
		t.Fatal(err)
	}
	accepted := 0
	for _, c := range o.Cases {
		err := verify(t, properties(c.KeyType, c.HashMethod, c.Signature), one(c.Certificate), o.Data)
		if c.Name == "other salt" { // older libraries refuse it, and the newest Glance accepts it
			c.Error = ""
		}
		if (err == nil) != (c.Error == "") {
			t.Errorf("%s: got %v, cursive says %q", c.Name, err, c.Error)
		}
		if err == nil {
			accepted++
		}
	}
	if accepted == 0 || accepted == len(o.Cases) {
		t.Errorf("%d of %d signatures are accepted", accepted, len(o.Cases))
	}
}
