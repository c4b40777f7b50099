//go:build servers

package usercommands

// row is a command line for bash, which must succeed. helpers and cloud.prepare define its functions and files.
type row struct {
	line  string
	needs extension // without it, the line must fail and name the extension
}

// extension is a level of Glimpse's extensions. Each level includes the lower ones.
type extension int

const (
	plainAPI extension = iota
	disks              // each node has them
	links              // a node with a database has them
)

// login has the flags that all commands but replicate share. Other rows find the endpoint in the catalog.
const login = ` --os-cloud $OS_CLOUD --os-region-name $REGION --os-interface internal --endpoint $ENDPOINT`

// helpers are the functions of the rows.
const helpers = `set -eo pipefail
# has TEXT... checks its input.
has() { local all=$(cat) t; for t; do [[ $all == *"$t"* ]] || { echo "no $t in: $all"; return 1; }; done; }
# is TEXT compares its input, without line ends.
is() { local all=$(xargs); [ "$all" = "$1" ] || { echo "not $1: $all"; return 1; }; }
# fails CODE COMMAND... prints the messages of a command that must fail.
fails() { local code=0; "${@:2}" 2>&1 || code=$?; [ $code = $1 ] || { echo "exit code $code" >&2; return 1; }; }
# holds FILE TEXT... reads the id of an image, and checks its data and its record.
holds() { local id; read id; glimpse pull -q $id - | cmp - "$1"; [ $# = 1 ] || record $id | has "${@:2}"; }
record() { glimpse image show --json "$@" | tr -d '" '; }
# until_ready TEST... waits for the last background job. The job ends with the row.
until_ready() { job=$!; trap 'kill $job; wait' EXIT; until "$@"; do kill -0 $job; sleep 0.1; done; }
`

// group is a list of rows that run in order. The first group makes the images RAW and QCOW2 for all others.
type group struct {
	name string
	rows []row
}

var table = []group{
	{"basics", []row{
		{line: `glimpse push disk.raw --id $RAW --name raw --streams 4 --tag first -p a=b 2>&1 |
			has 'sha512 is correct'`},
		{line: `glimpse push disk.qcow2 --id $QCOW2 --visibility private | holds disk.qcow2 disk_format:qcow2`},
		{line: `glimpse pull raw out 2>&1 | has correct; cmp out disk.raw`},
		{line: `glimpse pull raw - --raw | cmp - disk.raw`},
		{line: `glimpse pull $QCOW2 out --raw; cmp out small.raw`, needs: disks},
		{line: `curl -fsS "$(glimpse image link $RAW --os-cloud host)" | cmp - disk.raw`, needs: links},
	}},
	{"image", []row{
		{line: `glimpse image list` + login + ` | has $RAW $QCOW2`},
		{line: `glimpse image list 'r*' --status active --owner $PROJECT --member-status all --ids | is $RAW`},
		{line: `glimpse image list --visibility private --disk-format qcow2 --ids | is $QCOW2`},
		{line: `glimpse image list --tag first --property a=b --json | has $RAW`},
		{line: `glimpse image list --sort size --limit 1 --ids | is $RAW`},
		{line: `glimpse image list --hidden --ids | is ''`},
		{line: `glimpse image show raw` + login + ` | has $RAW active`},
		{line: `glimpse image show $RAW --json | has '"name": "raw"'`},
		{line: `fails 3 glimpse image show missing | has 'no image has'`},
		{line: `glimpse push small.raw --name 'a: ü,b'; glimpse image delete 'a: ü,b' --dry-run | has 'would delete'`},
		{line: `glimpse image delete 'a: ü,b' --quiet` + login + `; fails 3 glimpse image delete 'a: ü,b'`},
		{needs: links, line: `OS_CLOUD=host
			glimpse image link $QCOW2 --raw --short --expires 1h --quiet` + login + ` |
			xargs curl -fsS | cmp - small.raw`},
	}},
	{"replicate", []row{
		{line: `fails 7 glimpse replicate compare --from tested --to other --json --quiet | has $RAW $QCOW2`},
		{line: `glimpse replicate copy --from tested --to other --dry-run --json --quiet | has $RAW $QCOW2`},
		{line: `glimpse replicate copy --from tested --to other --tag first --visibility shared --owner $PROJECT`},
		{line: `glimpse replicate compare --from tested --to other --tag first --visibility shared --owner $PROJECT`},
		{line: `glimpse replicate compare --from tested --from-region $REGION --to other --tag first
			glimpse replicate copy --from tested --from-region $REGION --to other --tag first
			fails 2 glimpse replicate compare --from other --to tested --to-region none | has 'no region'
			fails 2 glimpse replicate copy --from other --to tested --to-region none | has 'no region'`},
		{line: `echo $RAW | OS_CLOUD=other holds disk.raw a:b`},
		{line: `glimpse replicate copy --from tested --to other --parallel 1 --stall 5m | has $QCOW2`},
		{line: `glimpse push disk.raw --name back --os-cloud other
			glimpse replicate copy back --from other --to tested --to-project $PROJECT --to-visibility private
			glimpse replicate compare back --from other --to tested --to-project $PROJECT --to-visibility private
			echo back | holds disk.raw visibility:private`},
		{line: `glimpse image delete back
			glimpse replicate copy back --from other --to tested --to-project $PROJECT --new-ids --store spare
			echo back | holds disk.raw stores:spare`},
		{line: `glimpse push disk.raw --name gone --tag step -p owner=p -p billing=7 --os-cloud other
			set -- --from other --to tested --to-project $PROJECT
			glimpse replicate copy "$@" --tag step --local-property billing --allow-volume-snapshots
			glimpse replicate compare "$@" --tag step --local-property billing --allow-volume-snapshots
			glimpse replicate sync "$@" --tag step --local-property billing --allow-volume-snapshots --json | has unchanged
			glimpse replicate sync "$@" --tag step --to-visibility private --new-ids --store spare --parallel 1 --stall 5m
			echo gone | holds disk.raw visibility:private billing:7
			glimpse image delete gone --os-cloud other
			glimpse replicate sync --from other --to tested --to-project $PROJECT --tag step --dry-run --quiet | has deleted
			glimpse replicate sync "$@" --visibility shared --owner p | has deleted
			fails 3 glimpse image show gone
			fails 2 glimpse replicate sync --from tested --from-region $REGION --to tested --to-region none | has 'no region'`},
	}},
	{"pull", []row{
		{line: `glimpse pull raw out --streams 2 --nodes 1 --zone z --stall 5m --give-up 5m --quiet` + login + `
			cmp out disk.raw`},
		{line: `glimpse pull raw out --verify-hash 2>&1 | has 'sha512 is correct'`},
		{line: `(ulimit -f 6000; fails 1 glimpse pull raw cut); glimpse pull raw cut; cmp cut disk.raw`},
		{line: `glimpse push disk.qcow2 --disk-format raw --name wrong
			fails 1 glimpse pull wrong out --raw | has 'content is qcow2'`},
		{line: `glimpse pull raw $'caf\xe9'; cmp $'caf\xe9' disk.raw`},
	}},
	{"push", []row{
		{line: `glimpse push small.raw --min-disk 2 --min-ram 3 --property c=d --zone z --stall 5m --quiet` +
			login + ` | holds small.raw min_disk:2 min_ram:3 c:d`},
		{line: `cat disk.raw | glimpse push - --disk-format raw | holds disk.raw`},
		{line: `: >empty; glimpse push empty --disk-format raw | holds empty`},
		{line: `glimpse push small.raw.gz | holds small.raw`},
		{line: `glimpse push small.raw.gz --container-format compressed | holds small.raw.gz`},
		{line: `glimpse push disk.raw --store spare --streams 2 | holds disk.raw stores:spare`},
		{line: `fails 1 glimpse push disk.raw --store missing --name refused | has missing`},
		{line: `glimpse push disk.raw --to main,spare | holds disk.raw main spare`},
		{line: `glimpse push small.raw --checksum $(sha256sum <small.raw | head -c64) | holds small.raw`},
		{line: `glimpse push small.raw --checksums SUMS --keyring key | holds small.raw`},
		{line: `fails 5 glimpse push small.raw --checksum $(sha256sum <key | head -c64) --name refused`},
		{line: `old=$(glimpse push small.raw --name daily); glimpse push small.raw --name daily --if-changed | is $old
			glimpse push disk.qcow2 --name daily --if-changed --hide-others
			glimpse image list --hidden --ids | is $old`},
		{line: `glimpse push small.raw --name daily --hide-others --dry-run --json | has '"result": "new"'`},
		{line: `glimpse push small.raw --member other 2>&1 | has 'members other find'`},
		{line: `f=$'\xf7\xe8.raw'; cp small.raw $f; sha256sum $f key >$f.sums
			glimpse push $f --if-changed --checksums $f.sums >id; glimpse push $f --if-changed | is $(cat id)`},
		{line: `glimpse push --from $WEB/disk.qcow2 --store spare | holds disk.qcow2 stores:spare disk_format:qcow2`},
		{line: `glimpse push --from $WEB/small.raw --to main,spare | holds small.raw main spare`},
		{line: `glimpse push --from $WEB/small.raw.gz | holds small.raw`},
		{line: `glimpse push --from $WEB/small.raw --checksums $WEB/SUMS --keyring key | holds small.raw`},
		{line: `cp disk.qcow2 qcow2.raw; glimpse push --from $WEB/qcow2.raw | holds disk.qcow2 disk_format:qcow2`},
		{line: `cp small.raw raw.qcow2; fails 5 glimpse push --from $WEB/raw.qcow2 --name refused`},
		{line: `fails 1 glimpse push --from $WEB/missing.raw --name refused | has 404`},
		{line: `glimpse image list refused --ids | is ''`},
	}},
	{"kernels", []row{
		{line: `glimpse push vmlinuz | holds vmlinuz`},
		{line: `glimpse push vmlinuz --disk-format aki | holds vmlinuz disk_format:aki`},
		{line: `glimpse push - --disk-format aki <vmlinuz | holds vmlinuz disk_format:aki`},
		{line: `glimpse push --from $WEB/vmlinuz --disk-format aki | holds vmlinuz disk_format:aki`},
		{line: `glimpse push --from $WEB/vmlinuz | holds vmlinuz`},
		{line: `glimpse image list --status queued --ids | is ''`},
	}},
	{"hosts", []row{
		{needs: disks, line: `glimpse attach $QCOW2 --folder attached --socket s --group root --zone z --quiet` +
			` --complete` + login + ` &
			until_ready test -S s; qemu-img compare -f raw -F raw small.raw 'nbd+unix:///?socket=s'
			until_ready glimpse disks --data attached`},
		{needs: disks, line: `OS_CLOUD=host; mkdir base
			glimpse mount base --data mounted --max-size 1GiB --max-rate 1GiB --user 1234` +
			` --nova-config none --zone z --quiet` + login + ` 2> >(tee log >&2) &
			disk=base/$(printf $QCOW2 | sha1sum | head -c40)
			until_ready sh -c "test -e $disk || grep -v 'deadline exceeded' log | grep -q 'Nova downloads'"
			cmp $disk small.raw`},
	}},
}
