//go:build servers

package compat

// scripts returns all scripts. The type script explains their lines.
func scripts() []script {
	return []script{
		{"logins", logins},
		{"push", pushes},
		{"hypervisor", hypervisor},
		{"images", imageCommands},
		{"setup", setupCommands},
		{"database", databaseCommands},
		{"stores", storeCommands},
		{"caches", cacheCommands},
		{"cluster", clusterCommands},
		{"listeners", "! try-callers SOLO\n! shut-down OTHER"},
	}
}

// operatorFiles are in the current folder of the commands.
var operatorFiles = map[string]string{
	"namespace.json": `{"namespace": "N", "properties": {"p": {"title": "P", "type": "integer", "maximum": 8}}, "tags": [{"name": "t"}]}`,
	"glance-api.conf": "[DEFAULT]\nbind_host = 127.0.0.1\nimage_tag_quota = 5\nworkers = 4\n" +
		"[database]\nconnection = sqlite:///SITE/glance.db\n[glance_store]\nfilesystem_store_datadir = SITE/spare\n",
	"rules.yaml": `"get_image": "role:admin"`,
	"member.yaml": "cluster: {label: other, keyring_file: SITE/keys/gossip.keys,\n" +
		"  tls: {ca: SITE/tls/ca.pem, cert: SITE/tls/node.pem, key: SITE/tls/key.pem}}",
	"inviter.yaml": "registry: {url: 'DB_URL'}\nstores: {main: {type: file, path: SITE/shared, shared: true}}\n" +
		"listen: {api: '127.0.0.1:0', ops: '127.0.0.1:0', peer: '127.0.0.1:0', gossip: '127.0.0.1:0'}",
	"gossip.keys": "YWJjZGVmZ2hpamtsbW5vcHFyc3R1dnd4eXphYmNkZWY=\n",
	"second.key":  "MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE=\n",
}

const imageCommands = `
	! start SOLO
	! start OTHER
	0 push FILES/data --id ID1 --name one --tag old -p os_distro=debian --endpoint SOLO_URL
	0 push FILES/disk.qcow2 --id ID2 --name two --visibility public --endpoint SOLO_URL
	0 push FILES/disk.raw --id ID3 --name hidden -p os_hidden=true -p protected=true --endpoint SOLO_URL
	0 pull one - --endpoint SOLO_URL
	0 pull ID2 pulled --verify-hash --nodes 1 --endpoint SOLO_URL
	! hash pulled
	0 pull ID2 pulled --raw --endpoint SOLO_URL
	! hash pulled
	1 pull ID1 missing/pulled --endpoint SOLO_URL
	3 pull ID9 pulled --endpoint SOLO_URL
	~ 6 pull ID1 unreachable --give-up 1s --endpoint FRONT_URL

	0 image list --endpoint SOLO_URL
	0 image list --json --endpoint SOLO_URL
	0 image list --ids --sort size --limit 1 --endpoint SOLO_URL
	0 image list o* --status active --disk-format raw --tag old -p os_distro=debian --endpoint SOLO_URL
	0 image list --hidden --member-status all --endpoint SOLO_URL
	0 image list --owner nobody --json --endpoint SOLO_URL
	2 image list --ids --json --endpoint SOLO_URL
	~ 0 image show two --endpoint SOLO_URL
	~ 0 image show one --json --endpoint SOLO_URL
	3 image show unknown --endpoint SOLO_URL
	0 image link two --raw --expires 10m --endpoint SOLO_URL
	0 image link two --short --endpoint SOLO_URL
	1 image link two --expires 1000h --endpoint SOLO_URL

	7 replicate compare --from SOLO_URL --to OTHER_URL one two
	7 replicate compare --from SOLO_URL --to OTHER_URL --tag old --json
	0 replicate copy --from SOLO_URL --to OTHER_URL one --dry-run
	0 replicate copy --from SOLO_URL --to OTHER_URL one --dry-run --json
	0 replicate copy --from SOLO_URL --to OTHER_URL one --parallel 1
	0 replicate compare --from SOLO_URL --to OTHER_URL one --json
	0 replicate copy --from SOLO_URL --to OTHER_URL one --to-visibility private --to-project p --new-ids
	! post OTHER_URL/v2/images/ID1/actions/deactivate
	0 replicate copy --from SOLO_URL --to OTHER_URL one --to-visibility private --to-project p
	0 image list --json --endpoint OTHER_URL
	2 replicate compare --from SOLO_URL --to SOLO_URL

	0 image delete one --dry-run --endpoint OTHER_URL
	0 image delete one --endpoint OTHER_URL
	3 image delete one --endpoint OTHER_URL
	0 image restore one OTHER
	1 image restore ID9 OTHER
	4 image delete ID3 --endpoint SOLO_URL
	3 image delete one unknown --endpoint SOLO_URL
	0 image list --ids --endpoint SOLO_URL`

const setupCommands = `
	2 unknown
	2 db backup
	2 store list --unknown SOLO
	~ 0 version
	~ 0 --version
	0 help push >help
	0 push --help >help
	0 completion bash >completion

	0 serve --check SOLO
	0 serve --check --upstream SOLO_URL OTHER
	78 serve --check --set unknown=1 SOLO
	0 serve --check --connect OTHER
	1 serve --reload 1 SOLO
	! list OTHER_DATA/*

	7 adopt --no-connect --output adopted.yaml glance-api.conf
	! read adopted.yaml
	! list adopted.yaml
	2 adopt --no-connect -o adopted.yaml glance-api.conf
	7 adopt --no-connect -o adopted.yaml --force --config-dir elsewhere --set trial=true glance-api.conf
	0 adopt --unattended --json -o adopted.yaml glance-api.conf
	7 adopt --no-connect --beside -o beside.yaml glance-api.conf
	! read beside.yaml
	2 adopt --no-connect --trial copy --grant-access -o trial.yaml glance-api.conf

	0 config cache.disk SOLO
	0 config cache.disk --changed --next --json SOLO

	0 policy list SOLO
	0 policy list --changed --set auth.policy_file=SITE/rules.yaml SOLO
	0 policy check --as reader get_image SOLO
	4 policy check --as member --exact-roles --project p get_image SOLO
	1 policy check --as admin unknown SOLO

	0 cluster init --label other --dir keys
	1 cluster init --label other --dir keys
	0 cluster cert --ca keys/ca.pem --ca-key keys/ca-key.pem --config member.yaml NODE
	1 cluster cert --ca keys/ca.pem --ca-key keys/ca-key.pem SOLO
	! list keys/*
	! list tls/*
	~ 0 cluster invite n3 --config inviter.yaml --dir keys --folder elsewhere --id ID3
	! list elsewhere/*
	0 cluster join elsewhere/n3.invitation --config n3/glimpse.yaml --set data_dir=SITE/n3/data --user none --address 127.0.0.1 --no-connect
	! read n3/glimpse.yaml
	! list n3/data/*
	~ 0 cluster invite n3 --config inviter.yaml --dir keys --folder elsewhere --id ID3
	0 cluster join elsewhere/n3.invitation --update --config n3/glimpse.yaml --set data_dir=SITE/n3/data --user none --address 127.0.0.1 --no-connect
	1 cluster invite n4 --config inviter.yaml --dir keys --folder elsewhere --tls gossip.keys
	0 cluster cert --ca keys/ca.pem --ca-key keys/ca-key.pem SECURE
	! start SECURE
	2 cluster renew --dir keys SECURE
	~ 0 cluster renew --dir keys --yes SECURE
	1 cluster renew unknown --dir keys SECURE
	0 cluster key new >new.key
	1 top --at NODE_OPS --cacert CA_FILE --server-name n1 --client-cert tls/node.pem --client-key tls/key.pem`

const databaseCommands = `
	~ 0 db sync NODE
	~ 0 db sync --accept-empty NODE
	~ 0 db version NODE
	~ 0 db version NODE --set registry.url=DB_URL?ssl_ca=DB_CERT
	1 db version NODE --set registry.url=DB_URL?ssl_ca=CA_FILE
	1 db version NODE --set registry.url=DB_URL?ssl_check_hostname=true
	0 db optimize NODE
	0 db metadefs load namespace.json NODE
	0 db metadefs load namespace.json --existing merge NODE
	1 db metadefs load FILES/data NODE
	0 db metadefs export export NODE
	! read export/N.json
	1 db metadefs unload NODE
	0 db metadefs unload --yes NODE

	! start NODE
	0 push FILES/data --id ID1 --name one --endpoint NODE_URL
	0 serve --check --connect NODE
	~ 0 db check NODE
	~ 0 db check --json NODE
	~ 0 db check --delete-unused NODE
	~ 0 db claim NODE
	~ 0 db purge --age 0s --images NODE
	1 db purge --age=-1s NODE
	~ 0 db backup early NODE
	! list early
	1 db backup elsewhere NODE
	0 push FILES/data --id ID2 --name two --endpoint NODE_URL
	~ 0 db backup - NODE >late
	1 db restore early NODE
	1 db remove NODE
	! stop NODE

	# The early backup does not know the data of ID2.
	1 db restore FILES/data NODE
	1 db restore early NODE
	~ 0 db restore early --replace NODE
	1 db check NODE
	1 db check --json NODE
	1 db check --delete-unused NODE
	0 db check --accept-unknown NODE
	! list shared/0*
	~ 0 db restore - --replace NODE <late
	0 db check NODE

	! remove shared/ID2
	1 db check NODE
	1 db check --json NODE
	0 db remove --yes NODE
	~ 0 db version NODE
	1 store list NODE`

const storeCommands = `
	! start SOLO
	0 push FILES/data --id ID1 --name one --endpoint SOLO_URL
	0 push FILES/disk.qcow2 --id ID2 --name two --endpoint SOLO_URL
	0 push FILES/data --id ID3 --name three --to main,spare --endpoint SOLO_URL
	0 store list SOLO
	0 store list --json SOLO
	0 store list --images spare SOLO
	0 store keep spare --rule {"name":"one"} SOLO
	0 store keep spare --rule {"name":"one"} --json SOLO
	1 store forget spare SOLO
	1 store abandon spare SOLO
	~ 0 usage SOLO
	~ 0 usage --json SOLO
	~ 0 usage --store spare --project nobody --idle 30d --sort download --limit 1 SOLO
	~ 0 transfers --image one --kind upload --outcome complete --since 1h --client 127.0.0.1 SOLO |Outcome|OUTCOME
	~ 0 transfers --image one --kind upload --json SOLO
	~ 0 transfers --until 1h --request req-1 --slower 1h SOLO
	~ 0 transfers --by project --kind upload --json SOLO
	~ 0 transfers --project nobody --kind record --until 1h SOLO
	2 transfers --by unknown SOLO
	2 transfers --outcome unknown SOLO
	~ 0 doctor SOLO
	~ 0 doctor --json SOLO
	1 doctor --nova-config missing.conf
	0 store check SOLO
	~ 0 store check --json SOLO
	1 store check unknown SOLO
	0 store copy --to spare one SOLO
	0 store copy --to spare one SOLO
	1 store copy --to unknown ID1 SOLO
	1 store copy --to spare SOLO
	0 store verify spare SOLO
	1 store verify main ID9 SOLO
	0 store rename main --dry-run SOLO
	0 store rename main SOLO
	1 store rename spare two SOLO
	0 store clean --idle 1h SOLO
	4 policy check --as reader delete_image one SOLO
	# Many stores have objects that a Glance has left behind.
	0 pull -q one spare/ID8 --endpoint SOLO_URL
	! stop SOLO

	# No node runs, so nothing is repaired or removed in the background.
	0 store convert main --dry-run SOLO
	0 store convert main two SOLO
	1 store convert main one SOLO
	0 store rename main --dry-run SOLO
	1 store rename main SOLO
	0 store copy --from main --to spare --all SOLO
	! list main/0*
	! list spare/0*
	0 db check SOLO
	! start SOLO
	0 store copy --from spare --to main --move two SOLO
	! stop SOLO
	! list main/0*
	! list spare/0*
	! damage spare/ID1
	! remove spare/ID3
	1 store verify spare one SOLO
	1 store verify spare three SOLO
	1 db check SOLO`

const cacheCommands = `
	! start SOLO
	! start FRONT
	0 push FILES/data --id ID1 --name one --endpoint SOLO_URL
	0 push FILES/disk.raw --id ID2 --name two --endpoint SOLO_URL
	0 pull -q one - --endpoint FRONT_URL
	~ 0 cache verify SOLO
	0 service pause cache-queue SOLO >paused
	0 cache queue two SOLO
	1 cache queue ID9 SOLO
	1 cache queue two --zones east SOLO
	0 cache pin one SOLO
	~ 0 cache list SOLO
	~ 0 cache list --json SOLO
	0 cache unpin one SOLO
	1 cache unpin two SOLO
	0 cache prune SOLO
	0 cache remove two SOLO
	0 cache remove --all SOLO
	1 cache remove SOLO

	~ 0 service run sweeper SOLO
	~ 0 service list sweeper SOLO
	~ 0 service resume sweeper SOLO
	~ 0 service pause sweeper SOLO
	~ 0 service pause sweeper --json SOLO
	~ 0 service list sweeper --json SOLO
	~ 0 service limit sweeper --requests 5 SOLO
	~ 0 service limit sweeper --requests 0 --json SOLO
	~ 0 service resume sweeper --json SOLO
	~ 0 service run sweeper --json SOLO
	0 service limit auditor --bytes 1MiB SOLO >limited
	0 service list unknown SOLO
	1 service run unknown SOLO

	~ 0 cache list FRONT
	~ 0 cache list --json FRONT
	0 cache remove ID9 FRONT
	1 cache queue ID1 FRONT
	1 store list FRONT
	1 cluster status FRONT
	~ 0 top --json FRONT
	~ ! read-metrics FRONT`

const clusterCommands = `
	! start NODE
	0 push FILES/data --id ID1 --name one --endpoint NODE_URL
	0 pull one - --endpoint NODE_URL
	# Some fields appear after the first run of a service, which begins at a random time.
	~ 0 service run NODE |SERVICE
	~ ! read-api NODE
	~ ! read-metrics NODE
	~ 0 top --once --check NODE |[A-Z]{2}|^n1
	~ 0 top --json NODE
	0 support support.tar.gz NODE
	0 cluster key add - NODE <second.key
	0 cluster key list NODE
	1 cluster key use wrong NODE

	! start PEER
	~ 0 cluster status --check NODE
	~ 0 cluster status --json NODE
	0 push FILES/data --id ID2 --name two --endpoint PEER_URL
	0 cache queue one --zones east,west NODE
	0 cluster retry-direct NODE
	1 cluster forget n2 NODE
	1 cluster drain n2 NODE
	1 cluster drain PEER
	0 cluster drain n2 --force --within 1m PEER
	! await-end PEER
	~ 1 cluster forget n2 NODE
	~ 0 cluster status --check NODE

	! start PEER
	0 store copy --to main two PEER
	0 cluster drain PEER
	! await-end PEER

	! start PEER
	! stop PEER
	~ 1 cluster status --check NODE
	~ 0 cluster status NODE
	~ 0 cluster status --json NODE
	~ 1 top --check NODE |n2
	0 cluster forget --zone west NODE
	~ 0 cluster status --check NODE
	2 cluster forget NODE

	! start REMOTE
	1 store forget far NODE
	! stop REMOTE
	~ 0 store abandon far --dry-run NODE
	0 store abandon far NODE
	~ 0 store forget far NODE

	! stop NODE
	1 top --once NODE
	1 cluster status NODE
	1 cluster drain NODE
	1 service list NODE
	0 cache remove one NODE`
