#!/usr/bin/env bash
# Installs or upgrades the node on the instance. deploy.sh runs this script as root, in the directory of the unpacked release.
#
#   install.sh VOLUME_ID API_TOKEN_SECRET ADMIN_TOKEN_SECRET
#
# DESTDIR is a prefix for all paths, for tests.
set -euo pipefail
volume=$1 api_secret=$2 admin_secret=$3
root=${DESTDIR:-}
device=$root/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_${volume/-/}
data=$root/var/lib/aquifer

secret() { aws secretsmanager get-secret-value --secret-id "$1" --query SecretString --output text; }
api_token=$(secret "$api_secret")
admin_token=$(secret "$admin_secret")

trap 'rm -f environment' EXIT
install -m 600 /dev/stdin environment <<END
DB_PATH=$data/aquifer.db
CONFIG_PATH=$root/etc/aquifer/targets.yaml
AQUIFER_NODE_ID=$volume
AQUIFER_API_TOKENS=$api_token
AQUIFER_ADMIN_TOKENS=$admin_token
END

# The running node stays untouched if the new build rejects its settings. Those include the variables from systemctl edit.
mapfile -t added < <(grep -hs '^Environment' "$root"/etc/systemd/system/aquifer.service.d/*.conf)
systemd-run --quiet --pipe --collect --same-dir --property="EnvironmentFile=$PWD/environment" "${added[@]/#/--property=}" \
	"$PWD/aquifer" config --config targets.yaml >/dev/null

if [ ! -e "$device" ]; then
	echo "the volume $volume is not attached: $device does not exist" >&2
	exit 1
fi
# blkid exits with 2 if the volume is blank. Any other failure must not lead to formatting.
status=0
blkid --probe "$device" >/dev/null || status=$?
case $status in
0) ;;
2) mkfs.xfs -q "$device" ;;
*) exit "$status" ;;
esac
mkdir -p "$data" "$root/etc/aquifer"
grep -qF " $data " "$root/etc/fstab" || echo "$device $data xfs defaults,noatime,nofail 0 0" >>"$root/etc/fstab"
mountpoint -q "$data" || mount "$data"
xfs_growfs "$data" >/dev/null
id aquifer >/dev/null 2>&1 || useradd --system --no-create-home --shell /sbin/nologin aquifer
chown aquifer: "$data"

install -D -m 755 aquifer "$root/usr/local/bin/aquifer"
install -D -m 644 aquifer.service "$root/etc/systemd/system/aquifer.service"
install -m 644 targets.yaml "$root/etc/aquifer/targets.yaml"
install -m 600 environment "$root/etc/aquifer/environment"

systemctl daemon-reload
systemctl enable --quiet aquifer
systemctl restart aquifer
for _ in $(seq 60); do
	./aquifer health --ready 2>/dev/null && exit
	sleep 2
done
journalctl --unit aquifer --lines 20 --no-pager >&2
exit 1
