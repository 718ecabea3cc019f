#!/usr/bin/env bash
# Creates or updates an Aquifer fleet on Fly.io. It is safe to run again: it never removes a Machine, and changes a setting or
# a secret of an existing app only if an option asks for that. It does add those that a node needs.
set -euo pipefail

usage() {
	cat <<'USAGE'
Usage: deploy/fly/deploy.sh [OPTION...] APP REGION...

  APP             name of the Fly.io app; it is created if it does not exist
  REGION...       all regions of the fleet, such as: ord iad ams
  --config FILE   YAML file with routes and limits; pass it every time
  --site          publish the route at port 8088 on the internet, as in site.yaml; pass it every time
  --secrets FILE  NAME=value lines, such as tokens and API keys; the app keeps them; a new app without tokens gets generated ones
  --valkey URL    Valkey that all regions share, for copies of jobs, idempotency keys and WebSocket transcripts; the app keeps it
  --org ORG       organization of a new app
  --machines N    least number of Machines in each region (default 2)
  --rotate-peer-secret
                  replace the peer secret without an outage, in three deploys
USAGE
}

fail() {
	echo "deploy.sh: $1" >&2
	exit 2
}

generated=(AQUIFER_PEER_SECRET AQUIFER_CLUSTER_GOSSIP_KEY)
config_path=/etc/aquifer-config.yaml

site='' rotate='' config='' secrets='' valkey='' org='' machines=2 positional=()
while (($#)); do
	case $1 in
	-h | --help) usage && exit ;;
	--site) site=true ;;
	--rotate-peer-secret) rotate=true ;;
	--config | --secrets | --valkey | --org | --machines)
		[[ $# -gt 1 && $2 != --* ]] || fail "$1 needs a value"
		printf -v "${1#--}" %s "$2"
		shift
		;;
	-*) fail "unknown option $1; see --help" ;;
	*) positional+=("$1") ;;
	esac
	shift
done
IFS=', ' read -ra regions <<<"${positional[*]:1}"
((${#regions[@]})) || fail "name the app and at least one region; see --help"
app=${positional[0]}
[[ $machines =~ ^[1-9][0-9]*$ ]] || fail "--machines must be a positive number, got \"$machines\""
for region in "${regions[@]}"; do
	[[ $region =~ ^[a-z]{3}$ ]] || fail "a region must be a code of three lower-case letters, got \"$region\""
	[[ ${regions[*]} != *$region*$region* ]] || fail "each region must be named once, got \"$region\" again"
done
[[ -z $config || -f $config ]] || fail "--config must be a file, got \"$config\""
[[ -z $site ]] || grep -qs 'listen:.*8088' "$config" || fail "--site needs a --config whose route listens at port 8088, got \"$config\""
[[ -z $config || $config == /* ]] || config=$PWD/$config
[[ -z $secrets || (-r $secrets && ! -d $secrets) ]] || fail "--secrets must be a readable file, got \"$secrets\""
[[ -z $valkey || $valkey =~ ^(redis|valkey)s?:// ]] || fail "--valkey must begin with redis://, rediss://, valkey:// or valkeys://"
staged=''
[[ -z $secrets ]] || staged=$(<"$secrets")$'\n'
[[ -z $valkey ]] || staged+=AQUIFER_VALKEY_URL=$valkey$'\n'
for name in "${generated[@]}"; do
	if grep -qE "^[[:blank:]]*${name}[[:blank:]]*=" <<<"$staged"; then
		fail "--secrets must not set $name: the script generates it, and the running Machines would reject a new value; see --help"
	fi
done
command -v fly >/dev/null || fail "fly is not installed; see https://fly.io/docs/flyctl/install/"

cd "$(dirname "$0")/../.."

new=''
if ! fly status --app "$app" >/dev/null 2>&1; then
	[[ -z $rotate ]] || fail "--rotate-peer-secret needs an existing app, got \"$app\""
	fly apps create "$app" ${org:+--org "$org"}
	new=true
fi

stored=$(fly secrets list --app "$app")
addresses=$(fly ips list --app "$app")
existing=$(fly machine list --app "$app" --json)

# machines_in prints the ID, region and host status of each Machine or volume in a JSON list. It leaves out those that are being destroyed,
# which on a dead host lasts until the host returns.
machines_in() {
	{ grep -oE '"(id|state|region|host_status)": *"[^"]*"|"([^"\\]|\\.)*"|[{}]' <<<"$1" || true; } | awk -F'"' '
		$0 == "{" && !depth++ { split("", m) }
		depth == 1 && NF == 5 { m[$2] = $4 }
		$0 == "}" && !--depth && m["state"] !~ /destroy/ { print m["id"], m["region"], m["host_status"] }'
}

# The volume must go too, or fly scale count could give it to the replacement.
while read -r id region host; do
	[[ ${host:-ok} == ok ]] || fail "the host of Machine $id in $region is $host, so flyctl would refuse to deploy. Nothing was changed.
With replication, other nodes take over the Machine's jobs. Without it, they wait on its volume, and are lost if you destroy that.
Wait for the host, or run these commands and then this script, which adds a Machine with a new volume:
  fly volumes list --app $app    # note the volume that is attached to $id
  fly machine destroy --force $id --app $app
  fly volumes destroy VOLUME_ID --app $app"
done < <(machines_in "$existing")

# has_secret reports whether the app has or is about to get a secret whose name matches a pattern.
has_secret() {
	grep -qwE "$1" <<<"$stored" || grep -qE "^[[:blank:]]*$1[[:blank:]]*=[[:blank:]]*[^[:space:]]" <<<"$staged"
}

# Changing an app's kind would publish its API, or cut off the API's clients.
if [[ -z $site && $existing =~ \"internal_port\":\ *8088 ]]; then
	fail "$app was deployed with --site; pass it again"
elif [[ -n $site && $existing =~ \"internal_port\":\ *8080 ]]; then
	fail "$app was deployed without --site; choose another app for the site"
fi
has_secret AQUIFER_PEER_SECRET || [[ $existing == *'"region"'* ]] || new=true # created, but never deployed
tokens='AQUIFER_(API|ADMIN|USER)_TOKENS(_FILE)?'
if [[ -z $site && -z $new ]] && grep -qE 'v[46].*public' <<<"$addresses" && ! has_secret "$tokens"; then
	fail "$app has a public address and no tokens, so anyone could submit jobs; run fly ips release, or pass tokens in --secrets"
fi
if [[ -z $config && $existing == *"$config_path"* ]]; then
	fail "$app was deployed with --config; pass it again, or its routes and limits would be removed"
fi

random_secret() {
	head -c 32 /dev/urandom | base64
}

# stage stores NAME=value lines for the next deploy. They reach fly through standard input, and so stay out of the process list.
stage() {
	printf '%s\n' "${1%$'\n'}" | fly secrets import --app "$app" --stage
}

has_setting() {
	has_secret "$1" || grep -qE "^[[:blank:]]*$1[[:blank:]]*=" fly.toml
}

# set_default NAME VALUE NOTE gives the app a setting that the operator has not chosen. As a secret, it outlasts later deploys.
set_default() {
	if ! has_setting "$1"; then
		staged+=$1=$2$'\n'
		notes+=$3$'\n'
	fi
}

notes=''
if [[ -n $new ]] && ! has_secret "$tokens"; then
	new_tokens=AQUIFER_API_TOKENS=$(random_secret)$'\n'AQUIFER_ADMIN_TOKENS=$(random_secret)$'\n'
	staged+=$new_tokens
	notes+=$'Generated these tokens. Store them now, because Fly.io does not show a secret again:\n'$new_tokens
fi
# The list is a secret, so that it stays the same if the tokens are removed. A node then refuses to start.
if has_secret "$tokens"; then
	# The scraper connects from the Machine's host over IPv4. So does Fly Proxy, but its X-Forwarded-For makes a node ask for a token.
	set_default AQUIFER_TRUSTED_NETWORKS 172.16.0.0/12 \
		"Set AQUIFER_TRUSTED_NETWORKS=172.16.0.0/12: Fly.io's scraper reads the metrics without a token. Other scrapers need one."
else
	set_default AQUIFER_TRUSTED_NETWORKS private \
		"Set AQUIFER_TRUSTED_NETWORKS=private: the app has no tokens, so anything in your private network can use its API."
fi
if [[ -n $new ]]; then
	set_default AQUIFER_REGION_FAILOVER jobs \
		"Set AQUIFER_REGION_FAILOVER=jobs: jobs and their data may leave a region that fails. To forbid that, set it to off in --secrets.
Jobs for .internal and other private targets move only if you set it to all."
fi
if [[ -n $new ]] && has_secret AQUIFER_VALKEY_URL; then
	set_default AQUIFER_REMOTE_IDEMPOTENCY_ENABLED true "Turned on shared idempotency: an idempotency key creates one job in all regions."
	set_default AQUIFER_REPLICATION valkey "Turned on replication: Valkey has a copy of each job, and must not evict keys."
	set_default AQUIFER_REPLICATION_KEYS "$(random_secret)" "Generated AQUIFER_REPLICATION_KEYS, which encrypts jobs and transcripts in Valkey."
elif has_secret AQUIFER_VALKEY_URL; then
	has_setting AQUIFER_REMOTE_IDEMPOTENCY_ENABLED ||
		notes+=$'Without AQUIFER_REMOTE_IDEMPOTENCY_ENABLED=true in --secrets, a job that is resubmitted in another region at once can run twice.\n'
	has_setting AQUIFER_REPLICATION ||
		notes+=$'Without AQUIFER_REPLICATION=valkey and AQUIFER_REPLICATION_KEYS in --secrets, jobs are lost with their volume.\n'
fi
if has_secret AQUIFER_REPLICATION && ! has_setting AQUIFER_REPLICATION_KEYS && ! grep -qE '^AQUIFER_REPLICATION *= *off' <<<"$staged"; then
	fail "$app has AQUIFER_REPLICATION without AQUIFER_REPLICATION_KEYS, so its nodes would not start. Nothing was changed.
Pass a key from openssl rand -hex 32 in --secrets. If replication is off, run: fly secrets unset AQUIFER_REPLICATION --stage --app $app"
fi
for name in "${generated[@]}"; do
	has_secret "$name" || staged+=$name=$(random_secret)$'\n'
done
spare=''
if [[ -n $rotate ]] && ! has_secret AQUIFER_PEER_SECRET_SPARE; then
	spare=$(random_secret)
	staged+=AQUIFER_PEER_SECRET_SPARE=$spare$'\n'
elif [[ -z $rotate ]] && has_secret AQUIFER_PEER_SECRET_SPARE; then
	notes+=$'A rotation of the peer secret is unfinished; run the script with --rotate-peer-secret.\n'
fi
[[ -z $staged ]] || stage "$staged"
# The notes come last, also after a failed deploy, because the next run no longer counts the app as new.
site_files=''
trap 'printf %s "$notes"; [[ -z $site_files ]] || rm -rf "$site_files"' EXIT

# prepare_site gives the app public addresses, and writes the files that name them and the site's service.
prepare_site() {
	grep -q 'v6.*public' <<<"$addresses" || fly ips allocate-v6 --app "$app"
	grep -q 'v4.*public' <<<"$addresses" || fly ips allocate-v4 --shared --app "$app"
	local public
	public=$(fly ips list --app "$app" | sed -nE 's/^.*v[46][^0-9]+([0-9a-f.:]+).*public.*/\1/p' | paste -sd, -)
	[[ -n $public ]] || fail "fly ips list shows no public address of $app"

	site_files=$(mktemp -d)
	sed "s/APP_ADDRESSES/$public/" "$config" >"$site_files/config.yaml"
	config=$site_files/config.yaml
	sed '/^# The services come last/,$d' fly.toml | cat - deploy/fly/site.toml >"$site_files/fly.toml"
	ln -s "$PWD/deploy" "$site_files" # flyctl looks for the Dockerfile beside its configuration
}

if [[ -n $site ]]; then
	prepare_site
elif [[ $addresses != *fdaa:* ]]; then
	fly ips allocate-v6 --private --app "$app"
fi

# With one region redirects stay off. Otherwise a failing target would get 429 responses where it should get a queue.
fleet=''
if ((${#regions[@]} > 1)); then
	fleet=$(IFS=, && echo "${regions[*]}")
fi
settings=(--env "AQUIFER_FLY_REGIONS=$fleet")
[[ -z $config ]] || settings+=(--env "CONFIG_PATH=$config_path" --file-local "$config_path=$config")
[[ -z $site ]] || settings+=(--config "$site_files/fly.toml")

deploy() {
	fly deploy --app "$app" --primary-region "${regions[0]}" "${settings[@]}" --ha=false --no-public-ips --yes
}

# finish_rotation replaces the peer secret, once all Machines accept the spare one. Fly.io never reveals a secret, so the script cannot
# list the old and the new one together. In each deploy, the Machines before and after it accept each other's signatures.
finish_rotation() {
	stage AQUIFER_PEER_SECRET_SPARE_SIGNS=true
	deploy
	stage "AQUIFER_PEER_SECRET=${spare:-$(random_secret)}"
	[[ -n $spare ]] || deploy # the spare secret is that of an interrupted run, and differs from the new one
	fly secrets unset AQUIFER_PEER_SECRET_SPARE_SIGNS --app "$app" --stage
	[[ -n $spare ]] || deploy
	fly secrets unset AQUIFER_PEER_SECRET_SPARE --app "$app" --stage
	deploy
	notes+=$'Replaced the peer secret.\n'
}

# flyctl creates a volume only in an app's first deploy. Later, an app without a Machine needs one for its first.
if [[ -z $new && -z $(machines_in "$existing") ]]; then
	volumes=$(fly volumes list --app "$app" --json)
	grep -qE " ${regions[0]} (ok)?\$" <<<"$(machines_in "$volumes")" ||
		fly volumes create aquifer_data --app "$app" --region "${regions[0]}" --size 10 --yes # as in fly.toml
fi
deploy
[[ -z $rotate ]] || finish_rotation

# fly scale count gives each new Machine a volume. It would also destroy surplus Machines, so it runs only to add some.
existing=$(fly machine list --app "$app" --json)
for region in "${regions[@]}"; do
	count=$(machines_in "$existing" | grep -c " $region " || true)
	if ((count < machines)); then
		fly scale count "$machines" --app "$app" --region "$region" --yes
	fi
done

if [[ -n $site ]]; then
	echo "The site is at https://$app.fly.dev. To reach the API, run: fly proxy 8080 --app $app"
	exit
fi
echo "Aquifer is at http://$app.flycast:8080 in your private network."
if [[ -z $config ]]; then
	echo "Without --config, it has no routes of your own, and every target has the default limits."
fi
if ! has_secret AQUIFER_VALKEY_URL; then
	echo "Without --valkey, the jobs and WebSocket sessions of a lost region wait for it."
fi
if has_secret "$tokens" && ! has_secret 'AQUIFER_ADMIN_TOKENS(_FILE)?'; then
	echo "Without the secret AQUIFER_ADMIN_TOKENS, nobody can pause a backend or read the whole usage."
fi
