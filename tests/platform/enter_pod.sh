# Sets up the new network, UTS and mount namespaces of a pod, and becomes its program. The parent
# process is the test, whose namespace has the bridge.
#
# Usage: sh enter_pod.sh NAME ADDRESS/PREFIX LINK BRIDGE HOSTS RESOLV_CONF NSSWITCH_CONF SETUP PROGRAM
set -eu
name=$1 address=$2 link=$3 bridge=$4 hosts=$5 resolv_conf=$6 nsswitch_conf=$7 setup=$8
program=$9

hostname "$name"
mount --bind "$hosts" /etc/hosts
mount --bind "$resolv_conf" /etc/resolv.conf
mount --bind "$nsswitch_conf" /etc/nsswitch.conf
ip -batch - <<END
link set lo up
link add eth0 type veth peer name $link netns $PPID
address add $address dev eth0
link set eth0 up
END
. "$setup"
nsenter --net="/proc/$PPID/ns/net" ip link set "$link" master "$bridge" up
exec "$program"
