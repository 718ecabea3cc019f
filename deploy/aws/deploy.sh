#!/usr/bin/env bash
# Creates or updates one node on AWS. See deploy/aws/README.md.
set -euo pipefail

usage() {
	echo "${1:+$1$'\n'}usage: deploy.sh --subnet SUBNET_ID --allow CIDR --config FILE [--type INSTANCE_TYPE] [--size GIB] STACK" >&2
	exit 2
}

subnet='' allow='' config='' parameters=()
while [[ ${1:-} == --* ]]; do
	[ $# -ge 2 ] || usage "$1 needs a value"
	case $1 in
	--subnet) subnet=$2 ;;
	--allow) allow=$2 ;;
	--config) config=$2 ;;
	--type) parameters+=("InstanceType=$2") ;;
	--size) parameters+=("VolumeGiB=$2") ;;
	*) usage "unknown option $1" ;;
	esac
	shift 2
done
[ $# -eq 1 ] || usage "name one stack, after the options"
stack=$1
[[ $subnet == subnet-* ]] || usage "--subnet must be a subnet ID, got \"$subnet\""
[[ $allow =~ ^([0-9]{1,3}\.){3}[0-9]{1,3}/([89]|[12][0-9]|3[0-2])$ ]] ||
	usage "--allow must be an IPv4 range with a prefix length from 8 to 32, got \"$allow\""
[ -f "$config" ] || usage "--config must be the YAML file with your targets, got \"$config\""

here=$(cd "$(dirname "$0")" && pwd)
release=$(mktemp -d)
trap 'rm -rf "$release"' EXIT
cp "$config" "$release/targets.yaml"
cp "$here/install.sh" "$here/aquifer.service" "$release"
CGO_ENABLED=0 GOOS=linux GOARCH=arm64 go build -C "$here/../.." -trimpath -ldflags='-s -w' -o "$release/aquifer" ./cmd/aquifer
tar -czf "$release/release.tar.gz" -C "$release" aquifer aquifer.service install.sh targets.yaml

# An existing stack keeps the values of the parameters that are not given, and so keeps its image and its instance.
if lookup=$(aws cloudformation describe-stacks --stack-name "$stack" 2>&1); then
	echo "Updating $stack"
elif [[ $lookup == *'does not exist'* ]]; then
	image=$(aws ssm get-parameter --name /aws/service/ami-amazon-linux-latest/al2023-ami-kernel-default-arm64 \
		--query Parameter.Value --output text)
	vpc=$(aws ec2 describe-subnets --subnet-ids "$subnet" --query 'Subnets[0].VpcId' --output text)
	parameters+=("ImageId=$image" "VpcId=$vpc" "SubnetId=$subnet")
else
	echo "$lookup" >&2
	exit 1
fi
aws cloudformation deploy --stack-name "$stack" --template-file "$here/stack.yaml" --capabilities CAPABILITY_IAM \
	--no-fail-on-empty-changeset --parameter-overrides "AllowedCidr=$allow" ${parameters[@]+"${parameters[@]}"}

output() { aws cloudformation describe-stacks --stack-name "$stack" --query "Stacks[0].Outputs[?OutputKey=='$1'].OutputValue" --output text; }
url=$(output Url)
instance=$(output InstanceId)
volume=$(output VolumeId)
archive=s3://$(output Bucket)/release.tar.gz
api_secret=$(output ApiTokenSecret)
admin_secret=$(output AdminTokenSecret)
aws s3 cp --only-show-errors "$release/release.tar.gz" "$archive"

# A new instance takes a minute or two to register with Systems Manager.
for attempt in $(seq 61); do
	agent=$(aws ssm describe-instance-information --filters "Key=InstanceIds,Values=$instance" \
		--query 'InstanceInformationList[0].PingStatus' --output text)
	[ "$agent" = Online ] && break
	if [ "$attempt" -eq 61 ]; then
		echo "$instance did not register with Systems Manager in 5 minutes; the subnet needs a route to the internet" >&2
		exit 1
	fi
	sleep 5
done

script="set -e; rm -rf /opt/aquifer-release; mkdir /opt/aquifer-release; cd /opt/aquifer-release"
script+="; aws s3 cp --only-show-errors $archive .; tar -xzf release.tar.gz; ./install.sh $volume $api_secret $admin_secret"
command=$(aws ssm send-command --instance-ids "$instance" --document-name AWS-RunShellScript \
	--parameters "{\"commands\": [\"$script\"], \"executionTimeout\": [\"600\"]}" --query Command.CommandId --output text)

invocation() { aws ssm get-command-invocation --command-id "$command" --instance-id "$instance" --query "$1" --output text; }
# The waiter gives up after 100 s, and an installation may take longer.
until aws ssm wait command-executed --command-id "$command" --instance-id "$instance" 2>/dev/null; do
	status=$(invocation Status)
	case $status in
	Pending | InProgress | Delayed | Success) ;;
	*)
		echo "the installation ended as $status:" >&2
		invocation StandardErrorContent >&2
		exit 1
		;;
	esac
done

cat <<END
The node is ready. To use it from $allow:
  export AQUIFER_SERVER=$url
  export AQUIFER_TOKEN=\$(aws secretsmanager get-secret-value --secret-id $api_secret --query SecretString --output text)
The admin token is in the secret $admin_secret.
END
