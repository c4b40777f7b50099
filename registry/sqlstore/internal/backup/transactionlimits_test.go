package backup

import (
	"reflect"
	"strings"
	"testing"
)

func limitOf(variable string, value int64) transactionLimits {
	return transactionLimits{list: []transactionLimit{{variable, value}}}
}

func TestOnlyLimitsThatApplyCount(t *testing.T) {
	galera := []transactionLimit{{galeraBytesLimit, 2}, {galeraRowsLimit, 3}, {logBytesLimit, 4}}
	for settings, want := range map[string]transactionLimits{
		"wsrep_on=OFF log_bin=OFF binlog_row_image=MINIMAL": {},
		"group_replication_group_name=g":                    limitOf(groupBytesLimit, 1),
		"wsrep_on=ON wsrep_trx_fragment_size=0":             {list: galera},
		"wsrep_on=ON wsrep_trx_fragment_size=100":           {list: galera[1:]},
		"log_bin=ON":                         limitOf(logBytesLimit, 4),
		"log_bin=ON max_binlog_cache_size=0": {},
		"log_bin=ON max_binlog_cache_size=18446744073709547520": {},
		"binlog_row_image=FULL":                                 {logsDeletedRows: true},
		"binlog_transaction_compression=ON":                     {isCompressed: true},
		"log_bin_compress=ON":                                   {isCompressed: true},
	} {
		variables := map[string]string{groupBytesLimit: "1", galeraBytesLimit: "2", galeraRowsLimit: "3", logBytesLimit: "4"}
		for setting := range strings.FieldsSeq(settings) {
			name, value, _ := strings.Cut(setting, "=")
			variables[name] = value
		}
		if got := parseTransactionLimits(variables); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %#v, want %#v", settings, got, want)
		}
	}
}

func TestSizesAreComparedWithTheirOwnLimit(t *testing.T) {
	const limit = 8000
	for _, c := range []struct {
		variable                string
		size                    TransactionSize
		isCompressed, isRefused bool
		inPart                  int64
	}{
		{variable: galeraRowsLimit, size: TransactionSize{10, limit + 1}, inPart: 100},
		{variable: galeraRowsLimit, size: TransactionSize{1, maxPartBytes}},
		{variable: galeraRowsLimit, size: TransactionSize{limit, 0}},
		{variable: galeraRowsLimit, size: TransactionSize{limit + 1, 0}, isCompressed: true, isRefused: true},
		{variable: galeraRowsLimit, inPart: 1000},
		{variable: logBytesLimit, size: TransactionSize{2, 100}, inPart: 2},
		{variable: logBytesLimit, size: TransactionSize{limit + 1, limit}},
		{variable: logBytesLimit, size: TransactionSize{1, limit + 1}, isRefused: true},
		{variable: logBytesLimit, size: TransactionSize{1, limit + 1}, isCompressed: true},
	} {
		limits := limitOf(c.variable, limit)
		limits.isCompressed = c.isCompressed
		if _, isRefused := limits.findExceeded(c.size); isRefused != c.isRefused || limits.countInPart(c.size) != c.inPart {
			t.Errorf("%+v: refused is %v, and %d fit into a part", c, isRefused, limits.countInPart(c.size))
		}
	}
}

func TestRowsAreNeverMeasuredTooLarge(t *testing.T) {
	for text, want := range map[string]int64{"": 0, "-123": 1, backupTime: 1, "name": 5, strings.Repeat("1", 40): 41} {
		row, err := decodeRow([]any{text, nil})
		if got := measureRow(row); err != nil || got != (TransactionSize{1, want}) {
			t.Errorf("%q: got %v, want %d bytes: %v", text, got, want, err)
		}
	}
}
