#!/bin/sh
# A stand-in for flyctl, which keeps one app in the files beside it. The subcommand named in FAIL fails.
# The file releases gets a line with the secrets of each deploy. The deploy that writes line FAIL_RELEASE fails halfway.
set -eu
state=$(dirname "$0")
echo "$*" >>"$state/calls"
case "$1 $2" in
"${FAIL:-} "*) exit 1 ;;
"status "*) test -e "$state/secrets" ;;
"apps create") touch "$state/secrets" "$state/addresses" "$state/machines" ;;
"secrets list") cut -d= -f1 "$state/secrets" ;;
"secrets import") cat >>"$state/secrets" ;;
"secrets unset") sed -i.bak "/^$3=/d" "$state/secrets" ;;
"ips list") cat "$state/addresses" ;;
"ips allocate-v4") echo "v4 192.0.2.1 public (shared) Jan 1 0001 00:00" >>"$state/addresses" ;;
"ips allocate-v6")
	address="2001:db8::1 public (dedicated)"
	[ "$3" != --private ] || address="fdaa:0:1::2 private"
	echo "v6 $address global" >>"$state/addresses"
	;;
"machine list") cat "$state/machines" ;;
"volumes list") cat "$state/volumes" 2>/dev/null || echo "[]" ;;
"scale count" | "volumes create") ;;
"deploy "*)
	paste -sd' ' "$state/secrets" >>"$state/releases"
	[ "$(grep -c '' "$state/releases")" != "${FAIL_RELEASE:-}" ]
	cp fly.toml "$state"
	: >"$state/environment"
	while shift && [ $# -gt 1 ]; do
		case $1 in
		--config) cp "$2" "$state/fly.toml" ;;
		--env) echo "$2" >>"$state/environment" ;;
		--file-local) cp "${2#*=}" "$state/file" && guest=${2%%=*} ;;
		esac
	done
	# Without a Machine's file system, settings must name the copy.
	[ -z "${guest:-}" ] || sed -i.bak "s|=$guest\$|=$state/file|" "$state/environment"
	;;
*) echo "unknown command: $*" >&2 && exit 1 ;;
esac
