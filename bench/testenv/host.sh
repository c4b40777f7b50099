# The first process of a Host. The arguments are its name, its folder, the binary glimpse and the folder for /srv.
# The kernel ends all processes of the host with this one.
set -eu
name=$1 dir=$2 glimpse=$3 shared=$4
mount --make-rprivate /
mount -t proc proc /proc
# A copy of another test's mount would delay the end of that mount.
findmnt --raw --noheadings --output TARGET | grep -E "^${TMPDIR:-/tmp}/(Test|user-|glimpse-)" |
	xargs --no-run-if-empty --max-args 1 umount --lazy --no-canonicalize || true
echo "$name" >/proc/sys/kernel/hostname
ip link set lo up

# Changes of /etc and /var/lib stay in this host.
mkdir "$dir/changes" "$dir/data" "$dir/home"
mount -t tmpfs tmpfs "$dir/changes"
for folder in /etc /var/lib; do
	own=$dir/changes$folder
	mkdir -p "$own/upper" "$own/work"
	mount -t overlay -o "lowerdir=$folder,upperdir=$own/upper,workdir=$own/work" overlay $folder
done
mount -t tmpfs tmpfs /run
mount -t tmpfs -o mode=755 tmpfs /usr/local/sbin
mount --bind "$shared" /srv

# The package does the same.
install -D /dev/null /usr/local/sbin/lib/glimpse
mount --bind "$glimpse" /usr/local/sbin/lib/glimpse
install /dev/stdin /usr/local/sbin/glimpse <<'END'
#!/bin/sh
# The binary of a package has this default.
[ ! -e /etc/glimpse/glimpse.yaml ] || export GLIMPSE_CONFIG="${GLIMPSE_CONFIG:-/etc/glimpse/glimpse.yaml}"
exec /usr/local/sbin/lib/glimpse "$@"
END
id glimpse >/dev/null 2>&1 || useradd --system --user-group --no-log-init glimpse
rm -rf /etc/glimpse
mkdir -p /etc/glimpse /var/lib/glimpse /run/glimpse
mount --bind "$dir/data" /var/lib/glimpse
chown glimpse: /var/lib/glimpse /run/glimpse

echo ready
cat >/dev/null # until the test ends. Meanwhile, the shell removes ended processes
