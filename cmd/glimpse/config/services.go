package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"glimpse/registry/base/settings"
)

// Services limits the work of the periodic services. It has a field for each service.
type Services struct {
	Auditor        DataService    `yaml:"auditor"`
	CacheQueue     DataService    `yaml:"cache-queue"`
	CacheReports   struct{}       `yaml:"cache-reports"`
	HashQueue      DataService    `yaml:"hash-queue"`
	ImportQueue    struct{}       `yaml:"import-queue"`
	Keeper         RequestService `yaml:"keeper"`
	PinnedImages   RequestService `yaml:"pinned-images"`
	Pruner         struct{}       `yaml:"pruner"`
	Purger         RequestService `yaml:"purger"`
	RabbitMQEvents RequestService `yaml:"rabbitmq-events"`
	Reaper         RequestService `yaml:"reaper"`
	Rebalancer     DataService    `yaml:"rebalancer"`
	Replicator     DataService    `yaml:"replicator"`
	Scrubber       RequestService `yaml:"scrubber"`
	StoreAuditor   DataService    `yaml:"store-auditor"`
	Sweeper        RequestService `yaml:"sweeper"`
	Updater        struct{}       `yaml:"updater"`
	WebhookEvents  RequestService `yaml:"webhook-events"`
}

// DataService has the limits of a service that moves data. 0 selects the default of the service.
type DataService struct {
	BytesPerSecond    settings.Size `yaml:"bytes_per_second" reload:"true"`                          // 0: the default of the service
	RequestsPerSecond int           `yaml:"requests_per_second" min:"0" max:"1000000" reload:"true"` // 0: no limit
}

// RequestService has the limits of a service that moves no data.
type RequestService struct {
	RequestsPerSecond int `yaml:"requests_per_second" min:"0" max:"1000000" reload:"true"` // 0: no limit
}

// ServiceNames returns the names of all periodic services, in their order. Some nodes lack some.
func ServiceNames() (names []string) {
	t := reflect.TypeFor[Services]()
	for i := range t.NumField() {
		names = append(names, t.Field(i).Tag.Get("yaml"))
	}
	slices.Sort(names)
	return names
}

// Limits returns the limits of the services that have some, by name.
func (s Services) Limits() map[string]DataService {
	all, v := map[string]DataService{}, reflect.ValueOf(s)
	for i := range v.NumField() {
		name := v.Type().Field(i).Tag.Get("yaml")
		switch l := v.Field(i).Interface().(type) {
		case DataService:
			all[name] = l
		case RequestService:
			all[name] = DataService{RequestsPerSecond: l.RequestsPerSecond}
		}
	}
	return all
}

// CheckServiceLimits returns an error if a service lacks one of the limits that are to be set.
func CheckServiceLimits(name string, bytes, requests bool) error {
	keys := (&Config{}).Keys()
	has := func(key string) bool { return slices.Contains(keys, "services."+name+"."+key) }
	switch {
	case !slices.Contains(ServiceNames(), name):
		return fmt.Errorf("there is no service %q; the services are %s", name, strings.Join(ServiceNames(), ", "))
	case !has("requests_per_second"):
		return fmt.Errorf("%s has no limits", name)
	case bytes && !has("bytes_per_second"):
		return fmt.Errorf("%s moves no data, so it has no limit in bytes; limit its requests", name)
	case !bytes && !requests:
		return fmt.Errorf("say which limit of %s to change: --bytes or --requests", name)
	}
	return nil
}

// describeUnknownKey returns the error for a key that does not exist.
func describeUnknownKey(path string) string {
	rest, ok := strings.CutPrefix(path, "services.")
	name, key, _ := strings.Cut(rest, ".")
	switch {
	case path == "services":
		return "set one limit, such as services.auditor.bytes_per_second"
	case !ok:
		return "not a known key"
	case !slices.Contains(ServiceNames(), name):
		return "not a periodic service; the services are " + strings.Join(ServiceNames(), ", ")
	case CheckServiceLimits(name, false, true) != nil:
		return "this service has no limits"
	case key == "bytes_per_second":
		return "this service moves no data; use requests_per_second"
	}
	return "not a limit; use bytes_per_second or requests_per_second"
}
