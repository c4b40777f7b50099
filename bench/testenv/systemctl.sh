#!/bin/bash
# systemctl of a Host, which has no systemd. It knows the services glimpse and haproxy.
set -eu
unit=${!#}
case $unit in
glimpse)
	start=(setpriv --reuid glimpse --regid glimpse --init-groups glimpse serve --config /etc/glimpse/glimpse.yaml)
	ready=(curl --fail --silent --output /dev/null http://127.0.0.1:9294/readyz)
	;;
haproxy)
	start=(haproxy -db -f /etc/haproxy/haproxy.cfg)
	ready=(sh -c 'ss --listening --tcp --processes | grep -q "pid=$(cat /run/haproxy.pid),"')
	;;
*) exit 1 ;;
esac

is_running() { [ -e "/run/$unit.pid" ] && kill -0 "$(cat "/run/$unit.pid")" 2>/dev/null; }

stop() {
	if is_running; then kill "$(cat "/run/$unit.pid")"; fi
	while is_running; do sleep 0.1; done
}

start() {
	umask 0027
	is_running || { setsid "${start[@]}" </dev/null >>"$HOME/../$unit.log" 2>&1 & echo $! >"/run/$unit.pid"; }
	until "${ready[@]}"; do
		is_running || { cat "$HOME/../$unit.log" >&2; exit 1; }
		sleep 0.1
	done
}

case "${*:1:$#-1} " in
"enable " | "disable ") ;;
"start " | "enable --now ") start ;;
"stop " | "disable --now ") stop ;;
"reload ") if [ "$unit" = glimpse ]; then "${start[@]}" --reload "$(cat /run/glimpse.pid)"; else stop; start; fi ;;
"restart ") stop; start ;;
"is-active --quiet ") is_running ;;
*) exit 1 ;;
esac
