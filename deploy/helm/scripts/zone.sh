# Finds the zone of the machine that runs this pod.
set -eu
. /mnt/scripts/common.sh

machine=$(api GET "nodes/$MACHINE")
echo "$machine" | grep -oE "\"$ZONE_LABEL\": ?\"[^\"]+\"" | head -1 | cut -d'"' -f4 >/tmp/zone
[ -s /tmp/zone ] || { echo "$MACHINE has no label $ZONE_LABEL; add it, or clear the value zoneLabel" >&2; exit 1; }
