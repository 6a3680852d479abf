def predict(distance):
    return {"price": 5 + 2 * distance}
