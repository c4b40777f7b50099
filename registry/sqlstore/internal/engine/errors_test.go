package engine

import (
	"strings"
	"testing"

	"glimpse/registry/image"

	"github.com/go-sql-driver/mysql"
)

func TestFullDiskIsReportedToUsers(t *testing.T) {
	db := &Pool{Dialect: mysqlDialect{}}
	for _, number := range []uint16{1021, 1114} {
		err := db.Wrap(t.Context(), "create", &mysql.MySQLError{Number: number, Message: "The table is full"})
		if image.KindOf(err) != image.Unavailable || !strings.Contains(err.Error(), "disk of the image registry is full") {
			t.Errorf("%d: %v", number, err)
		}
	}
}

// Nova repeats a request after 503, but not after 500.
func TestPassingErrorsAreUnavailable(t *testing.T) {
	db := &Pool{Dialect: mysqlDialect{}}
	for cause, numbers := range map[string][]uint16{
		"switchover": {4094, 3781, 3782, 1290, 1792, 1836},
		"no quorum":  {1047, 3100, 3783, 3796, 3797, 3798, 3799},
		"conflict":   {1205, 1213, 3101, 1180, 1412},
		"shutdown":   {1053, 1152, 3032, 3169},
		"overload":   {1040, 1041, 1135, 3024},
		"ProxySQL":   {1907, 2013, 9001, 9002, 9004, 9006},
	} {
		for _, number := range numbers {
			if err := db.Wrap(t.Context(), "get", &mysql.MySQLError{Number: number}); image.KindOf(err) != image.Unavailable {
				t.Errorf("%s: %v", cause, err)
			}
		}
	}
	for _, number := range []uint16{1064, 1146, 1153, 9003} { // syntax, no such table, too large, not supported
		if err := db.Wrap(t.Context(), "get", &mysql.MySQLError{Number: number}); image.KindOf(err) != image.Internal {
			t.Errorf("a repetition can't help: %v", err)
		}
	}
}
