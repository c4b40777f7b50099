# Creates the CA of the cloud and a certificate for its servers. Nobody trusts the certificate foreign.pem.
mkdir -p /etc/cloud
cd /etc/cloud
new() {
	name=$1
	shift
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 -subj "/CN=$name" -out "$name.pem" -keyout "$name.pem.key" "$@"
}
addresses=subjectAltName=IP:127.0.0.1,IP:127.0.0.3
new ca -addext keyUsage=keyCertSign
new server -addext $addresses -addext basicConstraints=CA:false -CA ca.pem -CAkey ca.pem.key
new foreign -addext $addresses
chmod 644 server.pem.key foreign.pem.key # for HAProxy and Glimpse
