package node

import "glimpse/cmd/glimpse/config"

// ServiceTest describes one test of another service by Check.
type ServiceTest struct {
	Result string // "tested", "failed" or "not tested"
	Text   string
}

// ServiceTests also lists the tests that were skipped, so that a check without errors promises no more than it has tried.
type ServiceTests []ServiceTest

// record adds the result of a test and returns its error. done describes a test that has succeeded.
func (t *ServiceTests) record(service, done string, err error) error {
	if err != nil {
		*t = append(*t, ServiceTest{"failed", service})
		return err
	}
	*t = append(*t, ServiceTest{"tested", service + ": " + done})
	return nil
}

func (t *ServiceTests) skip(text string) { *t = append(*t, ServiceTest{"not tested", text}) }

// skipOthers adds the services of the configuration for which no test exists.
func (t *ServiceTests) skipOthers(c config.Config) {
	if c.IsClustered() {
		t.skip("the connections to other nodes")
	}
	if c.Notifications.TransportURL != "" || c.Notifications.WebhookURL != "" {
		t.skip("the receivers of notifications")
	}
	if c.Tracing.Endpoint != "" {
		t.skip("the receiver of traces")
	}
}
