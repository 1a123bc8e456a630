
# Has dev mode on, unless a setting turns it off.
FROM kafka AS dev
ENV OTTLA_IMAGE=dev

# The last stage is the default target.
FROM kafka
