service: fares
model: fare@prod
