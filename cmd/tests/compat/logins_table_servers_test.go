//go:build servers

package compat

import "strings"

// loginFiles are in the current folder of the commands, so no file of the machine counts.
var loginFiles = map[string]string{
	"clouds.yaml": `
clouds:
  staging:
    auth: {auth_url: STAGING/identity/v3, username: sam, password: of-staging, project_name: tests, domain_name: Default}
  production:
    auth: {auth_url: PRODUCTION/identity, username: pat, password: in-the-file, project_name: web, domain_name: Default}
  horizon:
    auth: {auth_url: PRODUCTION/identity/v3, username: pat, project_id: p1, user_domain_name: Default}
  colleague:
    auth: {auth_url: PRODUCTION/identity/v3, username: kim, project_id: p1, user_domain_name: Default}
  split:
    auth: {auth_url: STAGING/identity/v3, user_id: u1, project_id: p1}
  regions:
    auth: {auth_url: STAGING/identity/v3, user_id: u1, password: 0123, project_id: p1}
    regions: [two, one]
    interface: internal
  application:
    auth_type: v3applicationcredential
    auth: {auth_url: STAGING/identity, application_credential_id: a1, application_credential_secret: of-the-application}
  token:
    auth_type: token
    auth: {auth_url: STAGING/identity/v3, token: in-the-file, project_id: p1}
  override:
    auth: {auth_url: STAGING/identity/v3, user_id: u1, password: of-staging, project_id: p1}
    image_endpoint_override: STAGING/own/endpoint
  without-keystone: {auth_type: none, image_endpoint_override: STAGING/own/endpoint}
  without-url:
    auth: {username: sam, project_name: tests}
    region_name: two
  provider:
    profile: hoster
    auth: {user_id: u1, password: of-the-hoster, project_id: p1}
  oidc:
    auth_type: v3oidcpassword
    auth: {auth_url: STAGING/identity/v3, username: sam, password: of-staging}
  untrusted: &secure
    auth: {auth_url: SECURE/identity/v3, user_id: u1, password: of-secure, project_id: p1}
  cacert: {<<: *secure, cacert: CA_FILE}
  verify: {<<: *secure, verify: CA_FILE}
  unchecked: {<<: *secure, verify: false}
  not-a-ca: {<<: *secure, verify: FILES/data}
`,
	"secure.yaml":           "clouds: {split: {auth: {password: in-secure-yaml}}}",
	"clouds-public.yaml":    "public-clouds: {hoster: {auth: {auth_url: STAGING/identity/v3}, region_name: two}}",
	"elsewhere/clouds.yaml": "clouds: {staging: {auth_type: none, image_endpoint_override: STAGING/other/file}}",
	"nova.conf":             novaUser,
	"nova-region.conf":      novaUser + "[glance]\nregion_name = two\nvalid_interfaces = admin\n",
	"nova-servers.conf":     novaUser + "[glance]\napi_servers = PRODUCTION/api/servers\nendpoint_override = PRODUCTION/own/endpoint\n",
}

const novaUser = "[service_user]\nauth_type = password\nauth_url = PRODUCTION/identity/v3\n" +
	"user_id = nova\npassword = of-nova\nproject_id = s1\n"

// openrcFiles expands OPENRC to the variables of a user of PRODUCTION.
var openrcFiles = strings.NewReplacer("OPENRC", "OS_AUTH_URL=PRODUCTION/identity/v3 OS_USERNAME=pat OS_PASSWORD=in-the-variables "+
	"OS_PROJECT_NAME=shop OS_USER_DOMAIN_NAME=Default OS_PROJECT_DOMAIN_ID=default OS_IDENTITY_API_VERSION=3")

// logins shows which Keystone and which endpoint receive which credentials.
const logins = `
	# No login.
	2 pull -q ID1 -
	! start SOLO
	0 push FILES/data --id ID1

	# Only variables.
	0 OPENRC pull -q ID1 -
	0 OPENRC OS_REGION_NAME=two OS_INTERFACE=internal pull -q ID1 -
	0 OPENRC OS_ENDPOINT_TYPE=adminURL pull -q ID1 -
	0 OPENRC OS_PROJECT_ID=p2 OS_USER_ID=u2 pull -q ID1 -
	0 OPENRC OS_IMAGE_ENDPOINT=PRODUCTION/own/endpoint pull -q ID1 -
	0 OPENRC OS_TOKEN=given pull -q ID1 -
	0 OPENRC OS_AUTH_TYPE=v3totp OS_PASSCODE=123456 pull -q ID1 -
	4 OPENRC OS_PASSWORD=wrong pull -q ID1 -
	2 OPENRC OS_PASSWORD= pull -q ID1 -
	2 OPENRC OS_REGION_NAME=nowhere pull -q ID1 -
	0 OS_AUTH_URL=STAGING/identity OS_USER_ID=u1 OS_PASSWORD=old OS_TENANT_ID=p1 pull -q ID1 -
	0 OS_AUTH_URL=STAGING/identity/v3 OS_APPLICATION_CREDENTIAL_ID=a1 OS_APPLICATION_CREDENTIAL_SECRET=s pull -q ID1 -
	0 OS_AUTH_TOKEN=given OS_IMAGE_URL=STAGING/own/endpoint pull -q ID1 -

	# Flags and variables.
	0 OPENRC OS_REGION_NAME=one OS_INTERFACE=internal pull -q ID1 - --os-region-name two --os-interface admin
	0 OPENRC OS_IMAGE_ENDPOINT=PRODUCTION/own/endpoint pull -q ID1 - --endpoint STAGING/own/endpoint
	0 OS_TOKEN=given pull -q ID1 - --endpoint STAGING/own/endpoint
	0 pull -q ID1 - --endpoint STAGING/own/endpoint

	# Only files.
	0 pull -q ID1 - --os-cloud staging
	0 pull -q ID1 - --os-cloud production
	0 pull -q ID1 - --os-cloud split
	0 pull -q ID1 - --os-cloud regions
	0 pull -q ID1 - --os-cloud regions --os-region-name one --os-interface public
	0 pull -q ID1 - --os-cloud application
	0 pull -q ID1 - --os-cloud token
	0 pull -q ID1 - --os-cloud override
	0 pull -q ID1 - --os-cloud staging --endpoint STAGING/own/endpoint
	0 pull -q ID1 - --os-cloud without-keystone
	0 pull -q ID1 - --os-cloud provider
	2 pull -q ID1 - --os-cloud horizon
	2 pull -q ID1 - --os-cloud oidc
	2 pull -q ID1 - --os-cloud unknown
	0 OS_CLOUD=staging pull -q ID1 -
	0 OS_CLIENT_CONFIG_FILE=elsewhere/clouds.yaml pull -q ID1 - --os-cloud staging

	# Files and variables without a Keystone.
	0 OS_CLOUD=production pull -q ID1 - --os-cloud staging
	0 OS_CLOUD=horizon OS_PASSWORD=in-the-variables pull -q ID1 -
	0 OS_CLOUD=staging OS_PASSWORD=in-the-variables OS_PROJECT_NAME=shop pull -q ID1 -
	0 OS_CLOUD=regions OS_REGION_NAME=one OS_INTERFACE=admin pull -q ID1 -
	0 OS_CLOUD=staging OS_IMAGE_ENDPOINT=STAGING/own/endpoint pull -q ID1 -
	0 OS_CLOUD=oidc OS_TOKEN=given pull -q ID1 -
	0 OPENRC OS_CLOUD=without-url pull -q ID1 -
	0 OPENRC OS_CLOUD=without-keystone pull -q ID1 -

	# A flag names the cloud, and an openrc file was sourced.
	0 OPENRC OS_REGION_NAME=two OS_TOKEN=given OS_IMAGE_ENDPOINT=PRODUCTION/own/endpoint pull -q ID1 - --os-cloud staging
	2 OPENRC pull -q ID1 - --os-cloud horizon
	0 OPENRC replicate compare --from staging --to regions
	0 replicate compare --from regions --from-region one --to regions --to-region two

	# A variable names the cloud, and an openrc file was sourced.
	0 OPENRC OS_CLOUD=staging pull -q ID1 -
	0 OS_AUTH_URL=PRODUCTION/identity/v3 OS_CLOUD=staging pull -q ID1 -
	0 OPENRC OS_CLOUD=application pull -q ID1 -
	0 OPENRC OS_CLOUD=staging OS_TOKEN=given OS_IMAGE_ENDPOINT=PRODUCTION/own/endpoint pull -q ID1 -
	0 OPENRC OS_CLOUD=production OS_REGION_NAME=two OS_INTERFACE=internal pull -q ID1 -
	0 OPENRC OS_CLOUD=horizon pull -q ID1 -
	2 OPENRC OS_CLOUD=colleague pull -q ID1 -

	# Certificates.
	6 pull -q ID1 - --os-cloud untrusted
	0 pull -q ID1 - --os-cloud cacert
	0 pull -q ID1 - --os-cloud verify
	0 pull -q ID1 - --os-cloud unchecked
	2 pull -q ID1 - --os-cloud not-a-ca
	0 OS_CACERT=CA_FILE pull -q ID1 - --os-cloud untrusted
	0 REQUESTS_CA_BUNDLE=CA_FILE pull -q ID1 - --os-cloud untrusted

	# The other commands log in like pull.
	0 OPENRC push FILES/data --id ID2 --disk-format raw --os-cloud regions
	0 OPENRC image list --ids --os-cloud regions --limit 1 one
	0 OPENRC image show ID1 --os-cloud regions >shown
	0 OPENRC image link ID1 --os-cloud regions
	0 OPENRC image delete ID2 --os-cloud regions`

// hypervisor needs root, and shows the login of Nova.
const hypervisor = `
	! start SOLO
	0 push FILES/disk.qcow2 --id ID1 --name one --endpoint SOLO_URL
	0 mount base --data a --nova-config nova.conf --user root --max-size 1GiB --max-rate 1GiB &base/BASE1
	0 mount base --data b --nova-config nova-region.conf &base/BASE1
	0 mount base --data c --nova-config nova-servers.conf &base/BASE1
	0 OPENRC mount base --data d --nova-config nova.conf &base/BASE1
	~ 0 disks base --data a
	~ 0 disks base --data a --json
	2 mount base --data base/data --endpoint SOLO_URL
	0 attach one --folder e --os-cloud staging &e/nbd.sock
	0 attach ID1 --folder e --socket s --group root --zone east --endpoint SOLO_URL &s
	0 attach one --folder g --complete --endpoint SOLO_URL &g/nbd.sock
	3 attach unknown --folder f --endpoint SOLO_URL
	2 attach one --group root --endpoint SOLO_URL`
